package delivery

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

func TestRerunIsTakenOnce(t *testing.T) {
	d := new(Delivery)
	wrapped := fmt.Errorf("a stage: %w", inbox.ErrInterrupted)

	d.RequestRerun(InterruptionDropped, inbox.ErrInterrupted)

	require.Equal(t, InterruptionDropped, d.TakeRerun(wrapped))
	require.Equal(t, NoRerun, d.TakeRerun(wrapped))
}

func TestNewTryWithdrawsARerun(t *testing.T) {
	d := new(Delivery)
	d.RequestRerun(InterruptionDropped, inbox.ErrInterrupted)

	d.BeginTry()

	require.Equal(t, NoRerun, d.TakeRerun(inbox.ErrInterrupted))
}
