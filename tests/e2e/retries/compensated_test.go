//go:build extended

package retries_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/sony/gobreaker"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A message is compensated if its dead hook has committed and its dead letter still exists. The table of scenarios has
// the rules for such a message. These tests add plain routers, isolation levels and renames.

// hookedSetups start the handler with the dead hook in a.cfg.
var hookedSetups = map[string]func(*app) *broker{
	"router": func(a *app) *broker { return a.start() },
	"shared": func(a *app) *broker {
		a.sub.Batch = 10
		return a.start()
	},
	"chain": func(a *app) *broker {
		chain, err := middleware.Chain(middleware.ChainConfig{
			IdempotencyKey: a.sub.IdempotencyKey, Logger: a.log,
			Inbox: a.store, Policy: aside, OnDead: a.cfg.OnDead,
		})
		require.NoError(a.t, err)
		return a.startPlain("orders", "orders", chain...)
	},
	"separate middlewares": func(a *app) *broker {
		cfg := middleware.InboxConfig{IdempotencyKey: a.sub.IdempotencyKey, Logger: a.log}
		return a.startPlain("orders", "orders",
			middleware.Attempts(a.store, middleware.AttemptsConfig{InboxConfig: cfg, OnDead: a.cfg.OnDead}),
			middleware.UnitOfWork(a.store.UnitOfWork(), middleware.UnitOfWorkConfig{}),
			middleware.Inbox(a.store, cfg))
	},
}

// onHookedSetups runs test for each setup and store.
func onHookedSetups(t *testing.T, test func(*testing.T, *app, *broker)) {
	for name, start := range hookedSetups {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.addHook()
				test(t, a, start(a))
			})
		})
	}
}

// decline makes a message dead at its first delivery, and returns its dead letter.
func (a *app) decline(b *broker, m *message.Message) inboxstore.DeadRow {
	a.declined.Store(true)
	defer a.declined.Store(false)
	b.send(m)

	dead := a.dead()
	require.Len(a.t, dead, 1)
	return dead[0]
}

// awaitSkips waits until n duplicates are logged with the row number of dead.
func (a *app) awaitSkips(n int, dead inboxstore.DeadRow) {
	a.t.Helper()
	a.await("the skipped duplicates", func() bool {
		return a.log.Count("info", "event=duplicate_of_dead_skipped", fmt.Sprintf("seq=%d", dead.Seq)) == n
	})
}

func TestB14_DuplicatesOfACompensatedMessageAreSkipped(t *testing.T) {
	onHookedSetups(t, func(t *testing.T, a *app, b *broker) {
		dead := a.decline(b, keyed("a"))

		b.send(keyed("a"), msg("a"), keyed("twin"))
		a.accept(keyed("accepted twin"))

		a.awaitSkips(4, dead)
		a.await("an empty queue", func() bool { return a.stored() == inboxstore.Stored{Dead: 1} })
		require.Empty(t, a.effects.all())

		require.Equal(t, 1, a.replay())
		require.Equal(t, []string{"a"}, a.finish())
	})
}

// deadPayloads returns the payloads of the dead letters. Those of "reused-" rows have the prefix "reused: ".
func (a *app) deadPayloads() []string {
	var payloads []string
	for _, dead := range a.dead() {
		letter, err := a.store.ReadDead(a.t.Context(), dead.Seq)
		require.NoError(a.t, err)

		m := letter.Envelope.Message
		payload := string(m.Payload)
		if strings.HasPrefix(m.UUID, "reused-") {
			payload = "reused: " + payload
		}
		payloads = append(payloads, payload)
	}
	return payloads
}

func TestB14_OtherPayloadWithACompensatedIDIsStored(t *testing.T) {
	onHookedSetups(t, func(t *testing.T, a *app, b *broker) {
		a.decline(b, msg("a"))

		b.send(withPayload("a", "delivered"))

		a.await("two dead letters", func() bool { return a.stored() == inboxstore.Stored{Dead: 2} })
		require.ElementsMatch(t, []string{"a", "reused: delivered"}, a.deadPayloads())
		require.Empty(t, a.effects.all())
	})
}

func TestB14_CopyOfACompensatedMessageIsSkippedAfterAnotherPayload(t *testing.T) {
	onHookedSetups(t, func(t *testing.T, a *app, b *broker) {
		a.decline(b, msg("a"))

		b.send(withPayload("a", "other"), msg("a"))

		require.Empty(t, a.finish())
		require.ElementsMatch(t, []string{"a", "reused: other"}, a.deadPayloads())
		require.False(t, a.log.Has("error", "may already have been processed"), "no payload was processed")
	})
}

func TestB14_AcceptRejectsAnotherPayloadWithACompensatedID(t *testing.T) {
	onHookedSetups(t, func(t *testing.T, a *app, b *broker) {
		a.decline(b, msg("a"))
		envelope := func(m *message.Message) inboxstore.Envelope {
			return inboxstore.Envelope{Consumer: a.consumer, Message: m}
		}

		results, err := a.store.AcceptOwn(t.Context(), envelope(withPayload("a", "other")), envelope(msg("a")), envelope(msg("b")))

		require.ErrorIs(t, err, outboxstore.ErrConflict)
		require.Equal(t, []bool{true, false, false}, []bool{results[0].Conflict, results[1].Conflict, results[2].Conflict})
		require.Equal(t, inboxstore.AlreadyAccepted, results[1].Outcome)

		a.await("the other message", func() bool { return a.stored() == inboxstore.Stored{Dead: 1} })
		require.Equal(t, []string{"a"}, a.deadPayloads())
		require.Equal(t, []string{"b"}, a.finish())
	})
}

func TestB14_DuplicateOfAnEditedCompensatedMessageIsSkipped(t *testing.T) {
	onHookedSetups(t, func(t *testing.T, a *app, b *broker) {
		dead := a.decline(b, msg("a"))

		// The edit replays the message, which is declined again.
		a.declined.Store(true)
		_, err := a.store.EditDead(t.Context(), dead.Seq, inboxstore.Edit{Payload: []byte("corrected"), By: "operator"})
		require.NoError(t, err)
		a.await("the dead letter", func() bool { return a.stored() == inboxstore.Stored{Dead: 1} })
		a.declined.Store(false)

		b.send(msg("a"))

		require.Equal(t, 1, a.replay())
		require.Equal(t, []string{"corrected"}, a.finish())
	})
}

func TestB14_SkippedDuplicatesThatOpenABreakerRefundNoOtherMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.disableRetries()

		// The breaker rejects the two deliveries that follow a skipped duplicate.
		var rejections atomic.Int32
		b := a.start(func(next message.HandlerFunc) message.HandlerFunc {
			return func(m *message.Message) ([]*message.Message, error) {
				if rejections.Add(-1) >= 0 {
					return nil, gobreaker.ErrOpenState
				}

				produced, err := next(m)
				if errors.Is(err, inbox.ErrInFlight) {
					rejections.Store(2)
				}
				return produced, err
			}
		})
		a.decline(b, keyed("a"))

		b.send(keyed("twin"), msg("healthy"))

		require.Equal(t, []string{"healthy"}, a.effects.all())
		require.Equal(t, []string{"a"}, h.commits.all())
	})
}

func TestB14_ExactCopyOfACompensatedMessageReachesNoMiddleware(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.addHook()
		var calls atomic.Int32
		b := a.start(before(func(*message.Message) error {
			calls.Add(1)
			return nil
		}))
		dead := a.decline(b, keyed("a"))

		b.send(keyed("a"))

		a.awaitSkips(1, dead)
		require.EqualValues(t, 1, calls.Load())
	})
}

func TestB14_CallWithoutTheContextInAGoroutineRunsNoHook(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.disableRetries()
		a.handler = func(*message.Message) error {
			result := make(chan error)
			go func() { result <- uow.AfterCommit(context.Background(), func() {}) }()
			return <-result
		}

		a.start().send(msg("a"))

		require.Len(t, a.dead(), 1)
		require.Empty(t, h.commits.all())
	})
}

func TestB14_FailedCopyDoesNotReplaceACompensatedMessage(t *testing.T) {
	for name, failure := range map[string]error{"retried": errDown, "permanent": middleware.Permanent(errDown)} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, a *app) {
				a.addHook()
				b := a.start(func(next message.HandlerFunc) message.HandlerFunc {
					return func(m *message.Message) ([]*message.Message, error) {
						if m.Metadata["copy"] != "" {
							return nil, failure
						}
						return next(m)
					}
				})
				dead := a.decline(b, msg("a"))

				b.send(msg("a", "copy", "true"))

				a.awaitSkips(1, dead)
				require.Equal(t, dead.DiedAt, a.dead()[0].DiedAt)
				require.Equal(t, inboxstore.Stored{Dead: 1}, a.stored())
				require.Zero(t, a.attempts("a"))
			})
		})
	}
}

// The duplicate's snapshot is older than the hook's commit.
func TestB14_DuplicateDuringTheHookAtEachIsolationLevel(t *testing.T) {
	for _, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable} {
		t.Run(level.String(), func(t *testing.T) {
			onEngines(t, func(t *testing.T, a *app) {
				inHook := make(chan struct{})
				enterHook := sync.OnceFunc(func() { close(inHook) })
				a.cfg.OnDead = func(context.Context, inbox.Dead) error {
					enterHook()
					a.await("the duplicate's wait for a lock", a.hasLockWait)
					return nil
				}
				a.sub.Isolation = level
				a.sub.OrderingKey = nil
				first := a.start()
				second := a.start()

				a.declined.Store(true)
				original := first.push(keyed("a"))
				testutil.Receive(t, "the hook", inHook)
				a.declined.Store(false)
				second.send(keyed("twin"))

				require.True(t, first.acked(original))
				require.Empty(t, a.effects.all())
				a.awaitSkips(1, a.dead()[0])
			}, "postgres")
		})
	}
}

// hasLockWait reports whether a statement in the test's PostgreSQL database waits for a lock.
func (a *app) hasLockWait() (waits bool) {
	const query = `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')`
	return a.db.QueryRow(query).Scan(&waits) == nil && waits
}

func TestB14_ResendIsStoredIfItsDeadLetterIsDiscardedDuringAccept(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		a.decline(a.start(), msg("a"))

		// The trigger discards the dead letter after the statement that has found it.
		_, err := a.db.Exec(`
			CREATE FUNCTION discard_dead() RETURNS trigger LANGUAGE plpgsql AS $$
			BEGIN DELETE FROM inbox_stored WHERE state = 'dead'; RETURN NULL; END $$;
			CREATE TRIGGER discard_dead AFTER INSERT ON inbox_messages EXECUTE FUNCTION discard_dead()`)
		require.NoError(t, err)
		t.Cleanup(func() { // later tests use the same database
			_, err := a.db.Exec(`DROP FUNCTION discard_dead CASCADE`)
			require.NoError(t, err)
		})

		require.Equal(t, inboxstore.Accepted, a.accept(msg("a")))
		require.Equal(t, []string{"a"}, a.finish())
	}, "postgres")
}

func TestB14_CompensatedMessageOfTheFormerNameIsSkipped(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.addHook()
		dead := a.decline(a.start(), keyed("a"))
		a.stop()
		a.tick()

		a.addService("shop")
		a.start().send(msg("a"), keyed("twin"))

		a.awaitSkips(2, dead)
		require.Empty(t, a.effects.all())
	})
}

func TestB14_ResendOfADeadMessageKeepsItsPlaceInAnAcceptCall(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.decline(a.start(), msg("b")) // without a hook
		a.stop()

		var envelopes []inboxstore.Envelope
		for _, id := range []string{"a", "b", "c", "b", "c"} {
			e := outboxstore.Envelope{Topic: "orders", Message: msg(id), OrderingKey: "o1"}
			envelopes = append(envelopes, inboxstore.Envelope{Consumer: a.consumer, Envelope: e})
		}
		results, err := a.store.AcceptOwn(t.Context(), envelopes...)
		require.NoError(t, err)

		for i, result := range results {
			require.Equal(t, i < 3, result.Outcome == inboxstore.Accepted, i)
		}
		require.Equal(t, results[2].Seq, results[4].Seq)

		a.start()
		require.Equal(t, []string{"a", "b", "c"}, a.finish())
	})
}

func TestB14_BystanderOfACrashRunsNoHook(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		h := a.addHook()
		a.cfg.Retry = router.Retry{CountBeforeStart: true, MaxAttempts: 2, Pauses: []time.Duration{pause}}
		for range 2 { // the counts that two crashes have left
			_, err := inboxtest.Protocol(a.store).Fail(t.Context(), delivery.Failure{Consumer: a.consumer, MessageID: "a"})
			require.NoError(t, err)
		}

		a.start().send(msg("a"))

		require.Contains(t, a.dead()[0].LastError, "the dead hook did not run")
		require.Zero(t, h.calls.Load())
	})
}
