package attempts_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/attempts"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

func withPolicy(p middleware.RetryPolicy) middleware.AttemptsConfig {
	return middleware.AttemptsConfig{Retry: func(*message.Message) middleware.RetryPolicy { return p }}
}

// inRetryQueue is a policy whose failed messages stay in the retry queue for the rest of a test.
var inRetryQueue = middleware.RetryPolicy{Aside: true, Pauses: []time.Duration{time.Hour}}

func fails(*message.Message) error { return stagetest.ErrPlanned }

// stored returns the IDs of the messages that the inbox stores, oldest first.
func stored(t *testing.T, b *stagetest.Bench) []string {
	return b.Column(t, `SELECT message_id FROM inbox_stored ORDER BY seq`)
}

func TestB6_FailedMessageWaitsInTheRetryQueue(t *testing.T) {
	b := stagetest.NewBench(t)
	handler := b.WithAttempts(withPolicy(inRetryQueue), fails)

	require.NoError(t, stagetest.Call(t, handler, "m"))
	require.NoError(t, stagetest.Call(t, handler, "m"), "the broker's copy")

	require.Equal(t, []string{"m"}, stored(t, b))
	require.Equal(t, []string{"m 1"}, b.Failing(t), "the failure of a copy does not count")
	require.Empty(t, b.Dead(t))
}

func TestMessageWaitsBehindAFailedOneWithItsOrderingKey(t *testing.T) {
	b := stagetest.NewBench(t)
	byFirstLetter := func(msg *message.Message) middleware.RetryPolicy {
		p := inRetryQueue
		p.OrderingKey = msg.UUID[:1]
		return p
	}
	handler := b.WithAttempts(middleware.AttemptsConfig{Retry: byFirstLetter}, func(msg *message.Message) error {
		if msg.UUID == "a1" {
			return stagetest.ErrPlanned
		}
		return stagetest.WriteEffect(msg)
	})

	for _, id := range []string{"a1", "a2", "b1"} {
		require.NoError(t, stagetest.Call(t, handler, id))
	}

	require.Equal(t, []string{"a1", "a2"}, stored(t, b))
	b.RequireEffects(t, "b1")
}

func TestMessageNearItsDeliveryLimitIsStoredWithoutRunning(t *testing.T) {
	b := stagetest.NewBench(t)
	msg := message.NewMessageWithContext(t.Context(), "m", []byte("{}"))
	delivery.New(msg, delivery.Pipeline{NearDeliveryLimit: true})

	_, err := b.WithAttempts(middleware.AttemptsConfig{}, stagetest.MustNotRun(t))(msg)

	require.NoError(t, err)
	require.Equal(t, []string{"m"}, stored(t, b))
}

func TestPausedMessageIsStoredUnlessItIsADuplicate(t *testing.T) {
	b := stagetest.NewBench(t)
	require.NoError(t, stagetest.Call(t, b.WithInbox(stagetest.WithoutOutput(stagetest.WriteEffect)), "processed"))
	stage := attempts.New(b.Store, attempts.Config{Config: inboxkey.Config(b.Config)})

	for _, id := range []string{"processed", "new"} {
		require.True(t, stage.StorePaused(message.NewMessageWithContext(t.Context(), id, []byte("{}"))), id)
	}

	require.Equal(t, []string{"new"}, stored(t, b))
	require.False(t, stage.StorePaused(message.NewMessageWithContext(t.Context(), "", []byte("{}"))), "a message without an ID")
}

func TestMessageThatANackWouldDiscardIsStoredAtShutdown(t *testing.T) {
	b := stagetest.NewBench(t)
	ending := make(chan struct{})
	close(ending)
	msg := message.NewMessageWithContext(t.Context(), "m", []byte("{}"))
	delivery.New(msg, delivery.Pipeline{NackDiscards: func(error) bool { return true }})

	_, err := b.WithAttempts(withPolicy(middleware.RetryPolicy{Ending: ending}), fails)(msg)

	require.NoError(t, err)
	require.Equal(t, []string{"m"}, stored(t, b))
}
