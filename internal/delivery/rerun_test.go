package delivery

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRerunIsTakenOnce(t *testing.T) {
	d := new(Delivery)

	d.RequestRerun(InterruptionDropped)

	require.Equal(t, InterruptionDropped, d.TakeRerun())
	require.Equal(t, NoRerun, d.TakeRerun())
}

func TestNewTryWithdrawsARerun(t *testing.T) {
	d := new(Delivery)
	d.RequestRerun(InterruptionDropped)

	d.BeginTry()

	require.Equal(t, NoRerun, d.TakeRerun())
}
