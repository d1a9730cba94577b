package storetest

import (
	"context"
	"errors"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/uowapi"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var errPlanned = errors.New("planned failure")

// failingHandler is a handler that returns errPlanned.
func failingHandler(context.Context) error { return errPlanned }

func rowAndEffectAreAtomic(t *testing.T, b *inboxBench) {
	_, err := b.deliver(t.Context(), keyFor("m"), failingHandler)
	require.ErrorIs(t, err, errPlanned)
	b.requireEffects(t)
	b.requireFresh(t, keyFor("m"))

	b.requireOutcome(t, inbox.Fresh, keyFor("m"))
	b.requireEffects(t, effectName(keyFor("m")))
}

// On Postgres, committing an aborted transaction rolls it back, which some drivers report as
// success. The unit of work must report an error.
func swallowedError(t *testing.T, b *inboxBench) {
	b.do(t, `INSERT INTO storetest_unique (name) VALUES ('taken')`)

	outcome, err := b.deliver(t.Context(), keyFor("m"), func(ctx context.Context) error {
		require.Error(t, b.exec(ctx, `INSERT INTO storetest_unique (name) VALUES ('taken')`))
		return nil
	})

	require.Equal(t, inbox.Fresh, outcome)
	if !b.AbortsOnError {
		require.NoError(t, err)
		b.requireEffects(t, effectName(keyFor("m")))
		return
	}

	var op *uow.OpError
	require.ErrorAs(t, err, &op)
	require.Equal(t, "commit", op.Op)
	require.NotErrorIs(t, err, uow.ErrOutcomeUnknown, "the server has answered")
	require.Equal(t, dialect.Other, b.work.Class(err), "this is the handler's fault: %v", err)

	b.requireEffects(t)
	b.requireOutcome(t, inbox.Fresh, keyFor("m"))
}

// Every statement succeeds, but COMMIT fails on a deferred constraint.
func failedCommit(t *testing.T, b *inboxBench) {
	b.do(t, `CREATE TABLE storetest_parent (id integer PRIMARY KEY)`)
	b.do(t,
		`CREATE TABLE storetest_child (parent integer REFERENCES storetest_parent (id) DEFERRABLE INITIALLY DEFERRED)`)

	hooks := 0
	outcome, err := b.deliver(t.Context(), keyFor("m"), func(ctx context.Context) error {
		require.NoError(t, uow.AfterCommit(ctx, func() { hooks++ }))
		return b.exec(ctx, `INSERT INTO storetest_child (parent) VALUES (1)`)
	})

	require.Equal(t, inbox.Fresh, outcome)
	var op *uow.OpError
	require.ErrorAs(t, err, &op)
	require.Equal(t, "commit", op.Op)
	require.Equal(t, dialect.Other, b.work.Class(err))
	require.Zero(t, hooks)

	b.requireEffects(t)
	b.requireOutcome(t, inbox.Fresh, keyFor("m"))
}

func noTransaction(t *testing.T, b *inboxBench) {
	_, err := b.store.TryBegin(t.Context(), keyFor("m"))
	require.ErrorIs(t, err, uow.ErrNoTransaction)

	// The store does not use the transaction of a different unit of work.
	require.NoError(t, fake.NewUnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		_, err := b.store.TryBegin(ctx, keyFor("m"))
		require.ErrorIs(t, err, uow.ErrNoTransaction)
		return nil
	}))

	b.requireFresh(t, keyFor("m"))
}

func processedMessageIsSkipped(t *testing.T, b *inboxBench) {
	b.requireFresh(t, keyFor("m"))
	b.requireOutcome(t, inbox.Fresh, keyFor("m"))

	for range 3 {
		b.requireOutcome(t, inbox.Duplicate, keyFor("m"))
	}

	b.requireEffects(t, effectName(keyFor("m")))

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		// The transaction sees its own uncommitted row.
		for _, want := range []inbox.Outcome{inbox.Fresh, inbox.Duplicate} {
			outcome, err := b.store.TryBegin(ctx, keyFor("twice in one transaction"))
			require.NoError(t, err)
			require.Equal(t, want, outcome)
		}
		return b.effect(ctx, effectName(keyFor("twice in one transaction")))
	}))
}

// bury stores a dead message with the given key. It skips the test if the store has no dead messages.
func (b *inboxBench) bury(t *testing.T, key inbox.Key) {
	t.Helper()

	burier, ok := b.store.(middleware.FailureStore)
	if !ok {
		t.Skip("the store keeps no dead messages")
	}

	require.NoError(t, inboxtest.Protocol(burier).Bury(t.Context(), inbox.Dead{
		Consumer: key.Consumer, MessageID: key.MessageID, Topic: "topic", Payload: []byte("{}"),
		Metadata: map[string]string{"k": "v"}, Error: "broken",
	}))
}

// A dead message that is delivered again must run the handler. Otherwise resending it after a fix
// would have no effect.
func deadMessageRunsAgain(t *testing.T, b *inboxBench) {
	if purger, ok := b.store.(Purger); ok {
		deadSurvivesFailure(t, b, purger)
	}

	b.bury(t, keyFor("m"))
	b.bury(t, keyFor("m"))

	for range 2 { // the message stays dead if the handler fails again
		outcome, err := b.deliver(t.Context(), keyFor("m"), failingHandler)
		require.ErrorIs(t, err, errPlanned)
		require.Equal(t, inbox.Fresh, outcome)
	}

	gone, err := b.store.Abandon(t.Context(), keyFor("m"))
	require.NoError(t, err)
	require.True(t, gone, "a dead row does not keep the message from being handled")

	b.requireOutcome(t, inbox.Fresh, keyFor("m"))
	b.requireOutcome(t, inbox.Duplicate, keyFor("m"))
	b.requireEffects(t, effectName(keyFor("m")))
}

// deadSurvivesFailure checks that a failed redelivery does not delete the dead row. It counts dead
// rows with Purge, so the store must have no other dead rows.
func deadSurvivesFailure(t *testing.T, b *inboxBench, purger Purger) {
	b.bury(t, keyFor("kept"))
	_, err := b.deliver(t.Context(), keyFor("kept"), failingHandler)
	require.ErrorIs(t, err, errPlanned)

	keep := inboxstore.Retention{Dead: time.Microsecond}
	requireOnePurged(t, purger, keep)

	n, err := purger.Purge(t.Context(), keep, purgeLimit)
	require.NoError(t, err)
	require.Zero(t, n)
}

// A redelivered dead message is deduplicated by its idempotency key like any other message.
func deadBusinessKey(t *testing.T, b *inboxBench) {
	b.bury(t, keyFor("fixed"))
	b.requireOutcome(t, inbox.Fresh, identity{id: "fixed", tenant: "tenant", key: "k"}.inboxKey())
	b.requireOutcome(t, inbox.Duplicate, identity{id: "again", tenant: "tenant", key: "k"}.inboxKey())

	b.bury(t, keyFor("late"))
	b.requireOutcome(t, inbox.Fresh, identity{id: "early", tenant: "tenant", key: "other"}.inboxKey())
	b.requireOutcome(t, inbox.Duplicate, identity{id: "late", tenant: "tenant", key: "other"}.inboxKey())
}

func buryHandled(t *testing.T, b *inboxBench) {
	burier, ok := b.store.(middleware.FailureStore)
	if !ok {
		t.Skip("the store keeps no dead messages")
	}

	b.requireOutcome(t, inbox.Fresh, keyFor("m"))

	require.ErrorIs(t, inboxtest.Protocol(burier).Bury(t.Context(), inbox.Dead{
		Consumer:  "consumer",
		MessageID: "m",
		Error:     "e",
	}), inbox.ErrInFlight)
	b.requireOutcome(t, inbox.Duplicate, keyFor("m"))
}

func failedHandlerLeavesNoRow(t *testing.T, b *inboxBench) {
	ctx, cancel := context.WithCancel(t.Context())
	failures := map[string]func(context.Context) error{
		"error": failingHandler,
		"panic": func(context.Context) error { panic("planned") },
		"goexit": func(context.Context) error {
			runtime.Goexit()
			return nil
		},
		"end of ctx": func(context.Context) error {
			cancel()
			return nil
		},
		"rollback only": func(ctx context.Context) error {
			return b.work.Do(ctx, failingHandler)
		},
	}

	for name, fail := range failures {
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer func() { _ = recover() }()
			_, err := b.deliver(ctx, keyFor(name), fail)
			if err == nil {
				t.Errorf("%s: no error", name)
			}
		}()
		testutil.Receive(t, "the goroutine to end", done, patiently)

		gone, err := b.store.Abandon(t.Context(), keyFor(name))
		require.NoError(t, err)
		require.True(t, gone, name)
		b.requireFresh(t, keyFor(name))

		ctx, cancel = context.WithCancel(t.Context())
	}

	cancel()
	b.requireEffects(t)

	b.requireOutcome(t, inbox.Fresh, keyFor("error"))

	gone, err := b.store.Abandon(t.Context(), keyFor("error"))
	require.NoError(t, err)
	require.False(t, gone, "the inbox row is committed")
}

// If the handler ends the transaction itself, the presence of the inbox row shows whether it
// committed or rolled back.
func handlerEndsTheTransaction(t *testing.T, b *inboxBench) {
	for name, committed := range map[string]bool{"commits": true, "rolls back": false} {
		t.Run(name, func(t *testing.T) {
			asked := 0
			_, err := b.deliver(t.Context(), keyFor(name), func(ctx context.Context) error {
				require.NoError(t, uowapi.Confirm(ctx, func(ctx context.Context) (bool, error) {
					asked++
					gone, err := b.store.Abandon(ctx, keyFor(name))
					return !gone, err
				}))

				conn, err := b.work.Conn(ctx)
				require.NoError(t, err)

				if committed {
					return conn.Commit(ctx)
				}

				return conn.Rollback(ctx)
			})

			require.Equal(t, 1, asked)

			if committed {
				require.NoError(t, err)
				b.requireOutcome(t, inbox.Duplicate, keyFor(name))
			} else {
				require.ErrorIs(t, err, uow.ErrEnded)
				b.requireFresh(t, keyFor(name))
			}
		})
	}
}

// joinedRowBelongsToTheOwner checks that an inbox row written in a joined transaction is committed or rolled back by
// the transaction's owner.
func joinedRowBelongsToTheOwner(t *testing.T, b *inboxBench) {
	deliver := func(ctx context.Context, fail error) error {
		conn, err := b.work.Conn(ctx)
		require.NoError(t, err)
		return b.work.Join(uow.Detach(ctx), conn.Native(), func(ctx context.Context) error {
			outcome, err := b.store.TryBegin(ctx, keyFor("m"))
			require.NoError(t, err)
			require.Equal(t, inbox.Fresh, outcome)
			return errors.Join(b.effect(ctx, effectName(keyFor("m"))), fail)
		})
	}

	err := b.work.Do(t.Context(), func(ctx context.Context) error {
		require.NoError(t, deliver(ctx, nil))
		return errPlanned
	})
	require.ErrorIs(t, err, errPlanned)
	b.requireFresh(t, keyFor("m"))

	require.NoError(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		require.ErrorIs(t, deliver(ctx, errPlanned), errPlanned)
		return deliver(ctx, nil) // the transaction is still usable, and the failed delivery left no row
	}))

	b.requireOutcome(t, inbox.Duplicate, keyFor("m"))
}
