package attempts_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// B6: Attempts counts deliveries, not immediate retries. After the last attempt, the message is acked and stored
// as dead, with the content that a replay needs.
func TestB6_DeadAfterMaxAttempts(t *testing.T) {
	b := stagetest.NewBench(t)
	tries := 0
	h := b.WithAttempts(middleware.AttemptsConfig{Max: 3}, func(msg *message.Message) error {
		tries++
		if err := stagetest.WriteEffect(msg); err != nil {
			return err
		}
		return stagetest.ErrPlanned
	})

	for n := 1; n < 3; n++ {
		require.ErrorIs(t, stagetest.Call(t, h, "m"), stagetest.ErrPlanned)
		require.Equal(t, []string{fmt.Sprint("m ", n)}, b.Failing(t))
		require.Empty(t, b.Dead(t))
	}

	last := message.NewMessageWithContext(t.Context(), "m", []byte("{}"))
	last.Metadata.Set("region", "eu")
	_, err := h(last)
	require.NoError(t, err)

	row, err := b.Store.ReadDead(t.Context(), 1)
	require.NoError(t, err)
	require.True(t, last.Equals(row.Envelope.Message), "stored as %+v", row.Envelope.Message)
	require.Equal(t, 9, tries)
	require.Empty(t, b.Failing(t))
	require.Equal(t, []string{"m 3 planned failure"}, b.Dead(t))
	require.Equal(t, 1, b.Log.Count("error", "failed too often", "dead inbox row",
		"message_uuid=m", "consumer=consumer", "attempts=3"))
	b.RequireEffects(t)

	// A redelivery of the dead message runs the handler again, with a new count of attempts.
	require.ErrorIs(t, stagetest.Call(t, h, "m"), stagetest.ErrPlanned)
	require.Equal(t, []string{"m 3 planned failure"}, b.Dead(t))
}

// B6: a permanent error makes the message dead without a retry.
func TestB6_PermanentFailureIsDeadAtOnce(t *testing.T) {
	b := stagetest.NewBench(t)
	tries := 0
	h := b.WithAttempts(middleware.AttemptsConfig{Max: -1}, func(msg *message.Message) error {
		tries++
		if msg.UUID == "permanent" {
			return fmt.Errorf("wrapped: %w", middleware.Permanent(stagetest.ErrPlanned))
		}
		return stagetest.ErrPlanned
	})

	t.Run("a permanent error is not retried", func(t *testing.T) {
		require.NoError(t, stagetest.Call(t, h, "permanent"))
		require.Equal(t, 1, tries)
		require.Equal(t, []string{"permanent 1 wrapped: planned failure"}, b.Dead(t))
	})

	t.Run("other errors have no limit", func(t *testing.T) {
		for range 20 {
			require.ErrorIs(t, stagetest.Call(t, h, "m"), stagetest.ErrPlanned, "Max is negative")
		}

		require.Equal(t, []string{"m 20"}, b.Failing(t))
	})

	t.Run("Permanent wraps an error", func(t *testing.T) {
		require.NoError(t, middleware.Permanent(nil))
		require.ErrorIs(t, middleware.Permanent(stagetest.ErrPlanned), stagetest.ErrPlanned)
		require.True(t, failure.IsPermanent(middleware.Permanent(stagetest.ErrPlanned)))
		require.False(t, failure.IsPermanent(stagetest.ErrPlanned))
	})
}

// A19, A20: ErrInFlight and ErrInterrupted do not count as attempts, because the message did not cause them.
func TestA19_OnlyTheMessagesFaultCounts(t *testing.T) {
	for _, before := range []bool{false, true} {
		b := stagetest.NewBench(t)
		cause := inbox.ErrInFlight
		cfg := middleware.AttemptsConfig{InboxConfig: stagetest.FixedConsumer, Max: 1, CountBeforeStart: before}
		h := middleware.Attempts(b.Store, cfg)(stagetest.WithoutOutput(func(*message.Message) error { return cause }))
		for _, cause = range []error{inbox.ErrInFlight, inbox.ErrInterrupted} {
			require.ErrorIs(t, stagetest.Call(t, h, "m"), cause)
		}

		require.Empty(t, b.Failing(t))
		require.Empty(t, b.Dead(t))
	}
}

// B6: CountBeforeStart detects a message that keeps crashing the process. The count stays correct after a success,
// a failure and a skipped duplicate.
func TestB6_CountBeforeStart(t *testing.T) {
	b := stagetest.NewBench(t)
	outcome := func() error { return nil }
	h := b.WithAttempts(middleware.AttemptsConfig{Max: 3, CountBeforeStart: true}, func(msg *message.Message) error {
		if msg.UUID == "kills" {
			require.Len(t, b.Column(t, `SELECT attempts FROM inbox_failures WHERE message_id = 'kills'`), 1)
		}
		if err := stagetest.WriteEffect(msg); err != nil {
			return err
		}
		return outcome()
	})

	t.Run("a success and a duplicate leave no count", func(t *testing.T) {
		require.NoError(t, stagetest.Call(t, h, "good"))
		require.NoError(t, stagetest.Call(t, h, "good"))
		require.Empty(t, b.Column(t, `SELECT message_id FROM inbox_failures`))
	})

	t.Run("a failure counts once", func(t *testing.T) {
		outcome = func() error { return stagetest.ErrPlanned }
		require.ErrorIs(t, stagetest.Call(t, h, "bad"), stagetest.ErrPlanned)
		require.ErrorIs(t, stagetest.Call(t, h, "bad"), stagetest.ErrPlanned)

		require.NoError(t, stagetest.Call(t, h, "bad"))
		require.Equal(t, []string{"bad 3 planned failure"}, b.Dead(t))
	})

	t.Run("crashes make the message dead without another run", func(t *testing.T) {
		crash := delivery.Failure{Consumer: "consumer", MessageID: "kills", Error: "begun"}
		for range 3 { // each crash leaves its attempt recorded
			_, err := inboxtest.Protocol(b.Store).Fail(t.Context(), crash)
			require.NoError(t, err)
		}

		outcome = func() error { t.Error("it ran once more"); return nil }
		require.NoError(t, stagetest.Call(t, h, "kills"))

		require.Len(t, b.Dead(t), 2)
		require.Contains(t, b.Dead(t)[1], "kills 3 the delivery started but did not finish")
		require.Equal(t, 1, b.Log.Count("error", "ended the process too often", "message_uuid=kills"))
	})

	b.RequireEffects(t, "good")
}

// B6: a stale attempt count does not make a message dead if it is processed, or if another delivery is handling it.
func TestB6_CountOfAMessageThatIsNotDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // skips the wait for the other delivery
		b := stagetest.NewBench(t)
		h := b.WithAttempts(middleware.AttemptsConfig{Max: 1, CountBeforeStart: true}, stagetest.WriteEffect)

		// redeliver delivers a message whose count is above the limit.
		redeliver := func(id string) error {
			for range 3 {
				_, err := inboxtest.Protocol(b.Store).Fail(t.Context(), delivery.Failure{Consumer: "consumer", MessageID: id, Error: "begun"})
				require.NoError(t, err)
			}
			return stagetest.Call(t, h, id)
		}

		require.NoError(t, stagetest.Call(t, h, "m"))
		require.NoError(t, redeliver("m"))
		require.Empty(t, b.Column(t, `SELECT message_id FROM inbox_failures`))
		b.RequireEffects(t, "m")

		b.Lease = time.Hour
		holder := b.WithLease(stagetest.WithoutOutput(func(*message.Message) error {
			require.ErrorIs(t, redeliver("running"), inbox.ErrInFlight)
			require.Empty(t, b.Dead(t))
			return nil
		}))
		require.NoError(t, stagetest.Call(t, holder, "running"))

		require.Zero(t, b.Log.Count("error", "ended the process too often"))
	})
}

// B6: if the attempt cannot be recorded, the message is not acked, so it is not lost.
func TestB6_CountThatCannotBeWritten(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")

	broken := inboxtest.WithProtocol(b.Store, failingStore{storeapi.InboxOf(b.Store)})
	for _, before := range []bool{false, true} {
		cfg := middleware.AttemptsConfig{InboxConfig: b.Config, Max: 1, CountBeforeStart: before}
		h := middleware.Attempts(broken, cfg)(stagetest.Returning(stagetest.ErrPlanned))
		require.ErrorIs(t, stagetest.Call(t, h, "m"), stagetest.ErrPlanned)
	}

	require.Equal(t, 2, b.Log.Count("error", "could not be written", "message_uuid=m", "operation=count"))
	require.Empty(t, b.Dead(t))
}

type failingStore struct{ storeapi.Inbox }

func (failingStore) Fail(context.Context, delivery.Failure, delivery.Details) (int, error) {
	return 0, stagetest.ErrPlanned
}

// cancelingStore is a store that cancels the delivery's context while it records a failure, as a lost broker
// connection would.
type cancelingStore struct {
	storeapi.Inbox
	end context.CancelFunc
}

func (e cancelingStore) Fail(ctx context.Context, f delivery.Failure, details delivery.Details) (int, error) {
	e.end()
	return e.Inbox.Fail(ctx, f, details)
}

// B6: a failed delivery is counted even if its context is canceled meanwhile. Without that, a message that always
// breaks the broker connection would be redelivered indefinitely.
func TestB6_CountOutlivesTheDelivery(t *testing.T) {
	b := stagetest.NewBench(t)
	ctx, cancel := context.WithCancel(t.Context())
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	store := inboxtest.WithProtocol(b.Store, cancelingStore{Inbox: storeapi.InboxOf(b.Store), end: cancel})
	handler := middleware.Attempts(store, middleware.AttemptsConfig{InboxConfig: b.Config})(stagetest.Returning(stagetest.ErrPlanned))

	_, err := handler(message.NewMessageWithContext(ctx, "m", nil))

	require.ErrorIs(t, err, stagetest.ErrPlanned)
	require.ErrorIs(t, ctx.Err(), context.Canceled)
	require.Equal(t, []string{"m 1"}, b.Failing(t))
}

// unresponsiveStore is a store whose database does not respond.
type unresponsiveStore struct{ storeapi.Inbox }

func (unresponsiveStore) Fail(ctx context.Context, _ delivery.Failure, _ delivery.Details) (int, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

// B6, D5: recording a failure times out if the database does not respond. The message is nacked, and the attempt
// is not counted.
func TestB6_D5_CountThatIsNotAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		plain := inboxstore.New(testdb.New(t).Work)
		store := inboxtest.WithProtocol(plain, unresponsiveStore{storeapi.InboxOf(plain)})
		cfg := middleware.AttemptsConfig{InboxConfig: stagetest.FixedConsumer}
		handler := middleware.Attempts(store, cfg)(stagetest.Returning(stagetest.ErrPlanned))
		start := time.Now()
		require.ErrorIs(t, stagetest.Call(t, handler, "m"), stagetest.ErrPlanned)
		require.Equal(t, 30*time.Second, time.Since(start))
	})
}

// B6, A11: a panic in MessageID or IdempotencyKey must lead to a dead message, like a panic in the handler. If it
// bypassed the attempt count, the message would be redelivered indefinitely.
func TestB6_A11_KeyWhoseFunctionPanics(t *testing.T) {
	for dead, set := range map[string]func(cfg *middleware.InboxConfig){
		"m 2": func(cfg *middleware.InboxConfig) {
			cfg.IdempotencyKey = func(msg *message.Message) (tenant, key string) {
				return "", string(msg.Payload[100:])
			}
		},
		"invalid-": func(cfg *middleware.InboxConfig) {
			cfg.MessageID = func(msg *message.Message) string { return string(msg.Payload[100:]) }
		},
	} {
		b := stagetest.NewBench(t)
		set(&b.Config)

		h := b.WithAttempts(middleware.AttemptsConfig{Max: 2}, stagetest.MustNotRun(t))
		for range 2 {
			if err := stagetest.Call(t, h, "m"); err == nil {
				break
			}
		}

		require.Len(t, b.Dead(t), 1)
		require.Contains(t, b.Dead(t)[0], dead)
		require.Contains(t, b.Dead(t)[0], "panic")
	}
}
