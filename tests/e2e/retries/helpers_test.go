package retries_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// recordAttempts makes the handler record its attempt number and fail.
func (a *app) recordAttempts() *recorder {
	seen := &recorder{}
	a.handler = func(m *message.Message) error {
		n, err := middleware.Attempt(m.Context())
		assert.NoError(a.t, err)
		seen.add(fmt.Sprint(m.UUID, n))
		return errDown
	}
	return seen
}

func (a *app) attempts(id string) int {
	failing, err := a.store.Failing(a.t.Context(), inboxstore.DeadFilter{})
	require.NoError(a.t, err)
	for _, f := range failing {
		if f.MessageID == id {
			return f.Attempts
		}
	}
	return 0
}

// eventID is a MessageID function that prefers the metadata entry "event" to the UUID.
func eventID(m *message.Message) string { return cmp.Or(m.Metadata["event"], m.UUID) }

// idFromHeader is a middleware that sets the UUID to eventID. That changes the message's ID, unless MessageID is eventID.
var idFromHeader = before(func(m *message.Message) error {
	m.UUID = eventID(m)
	return nil
})

// qualifiedID is a MessageID function that tells apart messages with one UUID and different payloads.
func qualifiedID(m *message.Message) string { return string(m.Payload) + "/" + m.UUID }

// qualifyID is a middleware that changes every message's ID.
var qualifyID = before(func(m *message.Message) error {
	m.UUID = qualifiedID(m)
	return nil
})

// replayWithMessageID replaces the routers with one that has the function id and no middlewares. It then replays
// the dead messages, and waits for them.
func (a *app) replayWithMessageID(id func(*message.Message) string) *broker {
	a.t.Helper()
	a.stop()

	a.sub.MessageID = id
	b := a.start()
	a.replay()
	a.drain()

	return b
}

// heldTopic is a dead-letter publisher whose calls return only when the test allows it.
type heldTopic struct {
	recorder
	release chan struct{}
}

func (p *heldTopic) Publish(topic string, messages ...*message.Message) error {
	defer func() { <-p.release }()
	return p.recorder.Publish(topic, messages...)
}

// watchedQueue counts the finished calls of Behind.
type watchedQueue struct {
	storeapi.Inbox
	calls atomic.Int32
}

func (s *watchedQueue) Behind(ctx context.Context, p delivery.Postponed, details delivery.Details) (kept, hasCopy bool, err error) {
	defer s.calls.Add(1)
	return s.Inbox.Behind(ctx, p, details)
}

var errRefund = errors.New("the refund failed")

// hook is a dead hook that records the payloads for which it has committed.
type hook struct {
	commits recorder
	calls   atomic.Int32
	down    atomic.Bool
}

func (h *hook) run(ctx context.Context, dead inbox.Dead) error {
	h.calls.Add(1)
	if err := uow.AfterCommit(ctx, h.commits.reserve(string(dead.Payload))); err != nil || !h.down.Load() {
		return err
	}
	return errRefund
}

func (a *app) addHook() *hook {
	h := &hook{}
	a.cfg.OnDead = func(ctx context.Context, dead inbox.Dead) error {
		// Callbacks run in reverse order, so this one runs last.
		a.openHooks.Add(1)
		if backend.Of(a.store.UnitOfWork()).AfterEnd(ctx, func(bool) { a.openHooks.Add(-1) }) != nil {
			a.openHooks.Add(-1)
		}
		return h.run(ctx, dead)
	}

	return h
}

// hookFailures returns the number of retrying messages whose last error is that of the hook.
func (a *app) hookFailures() int {
	failing, err := a.store.Failing(a.t.Context(), inboxstore.DeadFilter{Error: "the dead hook failed"})
	require.NoError(a.t, err)
	return len(failing)
}

// withTx returns a hook that passes its transaction to fn.
func withTx(fn func(*sql.Tx) error) middleware.DeadHook {
	return func(ctx context.Context, _ inbox.Dead) error {
		tx, err := uow.Tx[*sql.Tx](ctx)
		if err != nil {
			return err
		}
		return fn(tx)
	}
}

func (a *app) countRuns() *atomic.Int64 {
	var runs atomic.Int64
	handler := a.handler
	a.handler = func(m *message.Message) error { runs.Add(1); return handler(m) }
	return &runs
}

func (a *app) mustCancel(id string) {
	a.t.Helper()
	result, err := a.store.Cancel(a.t.Context(), a.consumer, id)
	require.NoError(a.t, err)
	require.Equal(a.t, inbox.ChangeResult{InTime: true, State: inbox.StateCanceled}, result)
}

// A delay starts a router that stores the messages of the ordering key "o1" before their handler
// runs, until release is called.
type delay func(a *app, middlewares ...message.HandlerMiddleware) (b *broker, release func())

func blocking(a *app, middlewares ...message.HandlerMiddleware) (*broker, func()) {
	handler := a.handler
	a.handler = func(m *message.Message) error {
		if string(m.Payload) == "head" {
			return a.failIfDown(m)
		}
		return handler(m)
	}

	b := a.start(middlewares...)
	a.fail(b, msg("head", "order", "o1", "event", "first"))
	return b, a.retry
}

func pausing(a *app, middlewares ...message.HandlerMiddleware) (*broker, func()) {
	_, err := a.store.Pause(a.t.Context(), inbox.Pause{Name: a.consumer})
	require.NoError(a.t, err)
	return a.start(middlewares...), func() {
		_, err := a.store.Resume(a.t.Context(), a.consumer)
		require.NoError(a.t, err)
	}
}

func withDelays(t *testing.T, run func(*testing.T, *app, delay)) {
	t.Run("paused", func(t *testing.T) { onFakeClock(t, func(t *testing.T, a *app) { run(t, a, pausing) }) })
	onSQL(t, func(t *testing.T, a *app) { run(t, a, blocking) })
}

func charge(id, sentAt string, metadata ...string) *message.Message {
	return withPayload(id, "charge", append(metadata, "order", "o1", "sent_at", sentAt)...)
}

// failCopies starts a router, and lets its middleware fail two copies of a message. Only copies that have waited before
// the middlewares have separate rows, so the consumer is paused first.
func (a *app) failCopies(id string) *broker {
	a.t.Helper()
	a.down.Store(true)
	defer a.down.Store(false)

	failures := func() int { return a.log.Count("debug", "event=retry_scheduled") + len(a.dead()) }
	earlierFailures := failures()

	b, resume := pausing(a, before(a.failIfDown))
	b.send(charge(id, "1"), charge(id, "2"))
	resume()

	testutil.EventuallyEqual(a.t, "the failures of both copies", earlierFailures+2, failures, beforeDeadline)
	return b
}

func (a *app) commitIDs() { a.handler = func(m *message.Message) error { return a.commit(m, m.UUID) } }

var keyPerTenant = before(func(m *message.Message) error {
	m.Metadata["key"] = m.Metadata["tenant"] + m.Metadata["key"]
	return nil
})

// processElsewhere inserts an inbox row for another consumer, which stores no messages.
func (a *app) processElsewhere(id string) {
	require.NoError(a.t, a.store.UnitOfWork().Do(a.t.Context(), func(ctx context.Context) error {
		_, err := a.store.TryBegin(ctx, inbox.Key{Consumer: "audit", MessageID: id})
		return err
	}))
}
