package middleware_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// counted is the chain around a handler with its failures counted.
func (b *bench) counted(cfg middleware.AttemptsConfig, handler message.NoPublishHandlerFunc) message.HandlerFunc {
	b.cfg.Consumer = func(*message.Message) string { return "consumer" }
	cfg.InboxConfig = b.cfg
	retry := wm.Retry{MaxRetries: 2, ShouldRetry: middleware.ShouldRetry}
	return middleware.Attempts(b.store, cfg)(retry.Middleware(middleware.Recover(b.once(nothing(handler)))))
}

func (b *bench) dead(t *testing.T) (rows []string) {
	t.Helper()
	found, err := b.store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	for _, row := range found {
		rows = append(rows, fmt.Sprintf("%s %d %s", row.Envelope.Message.UUID, row.Attempts, row.LastError))
	}
	return rows
}

func (b *bench) failing(t *testing.T) (rows []string) {
	t.Helper()
	found, err := b.store.Failing(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	for _, row := range found {
		rows = append(rows, fmt.Sprintf("%s %d", row.MessageID, row.Attempts))
	}
	return rows
}

// B6: deliveries are counted, not tries; at the last one the message is dead and acked, with all that
// it takes to replay it.
func TestB6_DeadAfterMaxAttempts(t *testing.T) {
	b := newBench(t)
	tries := 0
	h := b.counted(middleware.AttemptsConfig{Max: 3}, func(msg *message.Message) error {
		tries++
		if err := effect(msg); err != nil {
			return err
		}
		return errPlanned
	})
	for n := 1; n < 3; n++ {
		require.ErrorIs(t, call(t, h, "m"), errPlanned)
		require.Equal(t, []string{fmt.Sprint("m ", n)}, b.failing(t))
		require.Empty(t, b.dead(t))
	}
	require.NoError(t, call(t, h, "m"))
	require.Equal(t, 9, tries)
	require.Empty(t, b.failing(t))
	require.Equal(t, []string{"m 3 planned failure"}, b.dead(t))
	require.Equal(t, 1, b.log.Count("error", "failed too often", "dead inbox row", "message_uuid=m", "consumer=consumer", "attempts=3"))
	b.requireEffects(t)
	// It comes once more: it runs, and dies again after as many.
	require.ErrorIs(t, call(t, h, "m"), errPlanned)
	require.Equal(t, []string{"m 3 planned failure"}, b.dead(t))
}

// B6: what no try can fix is dead at once.
func TestB6_PermanentFailureIsDeadAtOnce(t *testing.T) {
	b := newBench(t)
	tries := 0
	h := b.counted(middleware.AttemptsConfig{Max: -1}, func(msg *message.Message) error {
		tries++
		if msg.UUID == "permanent" {
			return fmt.Errorf("wrapped: %w", middleware.Permanent(errPlanned))
		}
		return errPlanned
	})
	require.NoError(t, call(t, h, "permanent"))
	require.Equal(t, 1, tries)
	require.Equal(t, []string{"permanent 1 wrapped: planned failure"}, b.dead(t))
	for range 20 {
		require.ErrorIs(t, call(t, h, "m"), errPlanned, "Max is negative")
	}
	require.Equal(t, []string{"m 20"}, b.failing(t))
	require.NoError(t, middleware.Permanent(nil))
	require.ErrorIs(t, middleware.Permanent(errPlanned), errPlanned)
	require.True(t, middleware.IsPermanent(middleware.Permanent(errPlanned)))
	require.False(t, middleware.IsPermanent(errPlanned))
}

// A19, A20: what is not the message's fault is not counted.
func TestA19_OnlyTheMessagesFaultCounts(t *testing.T) {
	for _, before := range []bool{false, true} {
		b := newBench(t)
		cause := inbox.ErrInFlight
		stage := nothing(func(*message.Message) error { return cause })
		h := middleware.Attempts(b.store, middleware.AttemptsConfig{InboxConfig: fixedConsumer, Max: 1, CountBeforeStart: before})(stage)
		for _, cause = range []error{inbox.ErrInFlight, inbox.ErrInterrupted} {
			require.ErrorIs(t, call(t, h, "m"), cause)
		}
		require.Empty(t, b.failing(t))
		require.Empty(t, b.dead(t))
	}
}

// B6: a delivery that is counted before it starts is found when the process has ended in it; success,
// a failure and a skip leave the count as it should be.
func TestB6_CountBeforeStart(t *testing.T) {
	b := newBench(t)
	outcome := func() error { return nil }
	h := b.counted(middleware.AttemptsConfig{Max: 3, CountBeforeStart: true}, func(msg *message.Message) error {
		if msg.UUID == "kills" {
			require.Len(t, b.column(t, `SELECT attempts FROM inbox_failures WHERE message_id = 'kills'`), 1)
		}
		if err := effect(msg); err != nil {
			return err
		}
		return outcome()
	})
	require.NoError(t, call(t, h, "good"))
	require.NoError(t, call(t, h, "good"))
	require.Empty(t, b.column(t, `SELECT message_id FROM inbox_failures`))

	outcome = func() error { return errPlanned }
	require.ErrorIs(t, call(t, h, "bad"), errPlanned)
	require.ErrorIs(t, call(t, h, "bad"), errPlanned)
	require.NoError(t, call(t, h, "bad"))
	require.Equal(t, []string{"bad 3 planned failure"}, b.dead(t))

	for range 3 { // a process that ends leaves the count behind
		_, err := b.store.Fail(context.Background(), inbox.Failure{Consumer: "consumer", MessageID: "kills", Error: "begun"})
		require.NoError(t, err)
	}
	outcome = func() error { t.Error("it ran once more"); return nil }
	require.NoError(t, call(t, h, "kills"))
	require.Len(t, b.dead(t), 2)
	require.Contains(t, b.dead(t)[1], "kills 3 the delivery started but did not finish")
	require.Equal(t, 1, b.log.Count("error", "ended the process too often", "message_uuid=kills"))
	b.requireEffects(t, "good")
}

// B6: counts that were left behind say nothing about a message that has been handled, or that somebody is
// handling: it is not called dead.
func TestB6_CountOfAMessageThatIsNotDead(t *testing.T) {
	b := newBench(t)
	h := b.counted(middleware.AttemptsConfig{Max: 1, CountBeforeStart: true}, effect)
	require.NoError(t, call(t, h, "m"))
	for range 3 {
		_, err := b.store.Fail(t.Context(), inbox.Failure{Consumer: "consumer", MessageID: "m", Error: "begun"})
		require.NoError(t, err)
	}
	require.NoError(t, call(t, h, "m"))
	require.Empty(t, b.dead(t))
	require.Zero(t, b.log.Count("error", "ended the process too often"))
	require.Empty(t, b.column(t, `SELECT message_id FROM inbox_failures`))
	b.requireEffects(t, "m")
}

// B6: what cannot be counted is not acked; nothing is lost.
func TestB6_CountThatCannotBeWritten(t *testing.T) {
	b := newBench(t)
	b.cfg.Consumer = func(*message.Message) string { return "consumer" }
	broken := failingStore{b.store}
	for _, before := range []bool{false, true} {
		h := middleware.Attempts(broken, middleware.AttemptsConfig{InboxConfig: b.cfg, Max: 1, CountBeforeStart: before})(
			nothing(func(*message.Message) error { return errPlanned }))
		require.ErrorIs(t, call(t, h, "m"), errPlanned)
	}
	require.Equal(t, 2, b.log.Count("error", "could not be written", "message_uuid=m", "operation=count"))
	require.Empty(t, b.dead(t))
}

type failingStore struct{ *inboxstore.Store }

func (failingStore) Fail(context.Context, inbox.Failure) (int, error) { return 0, errPlanned }

// ending is a store during whose count the delivery's context ends, as when the connection to the broker is lost.
type ending struct {
	*inboxstore.Store
	end context.CancelFunc
}

func (e ending) Fail(ctx context.Context, f inbox.Failure) (int, error) {
	e.end()
	return e.Store.Fail(ctx, f)
}

// B6: a delivery that has failed counts, whatever ends meanwhile: else a message that always takes its
// connection with it would come for ever.
func TestB6_CountOutlivesTheDelivery(t *testing.T) {
	b := newBench(t)
	ctx, cancel := context.WithCancel(t.Context())
	b.cfg.Consumer = func(*message.Message) string { return "consumer" }
	handler := middleware.Attempts(ending{b.store, cancel}, middleware.AttemptsConfig{InboxConfig: b.cfg})(
		nothing(func(*message.Message) error { return errPlanned }))
	_, err := handler(message.NewMessageWithContext(ctx, "m", nil))
	require.ErrorIs(t, err, errPlanned)
	require.ErrorIs(t, ctx.Err(), context.Canceled)
	require.Equal(t, []string{"m 1"}, b.failing(t))
}

// silent is a store whose database has stopped to answer.
type silent struct{ *inboxstore.Memory }

func (silent) Fail(ctx context.Context, _ inbox.Failure) (int, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

// B6, D5: but not for ever, when the database has gone silent: the message is nacked uncounted.
func TestB6_D5_CountThatIsNotAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := middleware.AttemptsConfig{InboxConfig: middleware.InboxConfig{Consumer: func(*message.Message) string { return "consumer" }}}
		handler := middleware.Attempts(silent{inboxstore.NewMemory(uow.NewMemory())}, cfg)(
			nothing(func(*message.Message) error { return errPlanned }))
		start := time.Now()
		require.ErrorIs(t, call(t, handler, "m"), errPlanned)
		require.Equal(t, 30*time.Second, time.Since(start))
	})
}

// B6, A11: a message on which the application's own functions panic fails as one on which the handler does. That
// must not pass by the count: the message would come for ever.
func TestB6_A11_KeyWhoseFunctionPanics(t *testing.T) {
	for dead, set := range map[string]func(cfg *middleware.InboxConfig){
		"m 2": func(cfg *middleware.InboxConfig) {
			cfg.IdempotencyKey = func(msg *message.Message) (tenant, key string) { return "", string(msg.Payload[100:]) }
		},
		"invalid-": func(cfg *middleware.InboxConfig) {
			cfg.MessageID = func(msg *message.Message) string { return string(msg.Payload[100:]) }
		},
	} {
		b := newBench(t)
		set(&b.cfg)
		h := b.counted(middleware.AttemptsConfig{Max: 2}, func(*message.Message) error { t.Error("it ran"); return nil })
		for range 2 {
			if err := call(t, h, "m"); err == nil {
				break
			}
		}
		require.Len(t, b.dead(t), 1)
		require.Contains(t, b.dead(t)[0], dead)
		require.Contains(t, b.dead(t)[0], "panic")
	}
}
