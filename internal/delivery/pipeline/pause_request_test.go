package pipeline

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// recordingPauseStore records its pauses. Like a database, it rejects a context that has ended.
type recordingPauseStore struct{ pauses []inbox.Pause }

func (s *recordingPauseStore) Pause(ctx context.Context, p inbox.Pause) (changed bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}

	s.pauses = append(s.pauses, p)
	return true, nil
}

func TestHandlerThatHasTimedOutPausesItsConsumer(t *testing.T) {
	store := new(recordingPauseStore)
	pause := &Pause{Store: store, Consumer: func(*message.Message) string { return "billing" }}
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	request := delivery.RetryRequest{Err: context.DeadlineExceeded, Delay: time.Minute, PausesConsumer: true}

	err := pause.pauseIfRequested(message.NewMessageWithContext(expired, "m", nil), request)

	require.Len(t, store.pauses, 1, "the run has failed with: %v", err)
	require.Equal(t, "billing", store.pauses[0].Name)
	require.Equal(t, delivery.RetryRequest{Err: request, Delay: pauseTakesEffectIn}, err)
}
