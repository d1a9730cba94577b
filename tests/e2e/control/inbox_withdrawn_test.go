//go:build extended

package control_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// purgeAll repeats a purge in small steps until it has finished.
func (f inboxFixture) purgeAll(keep inboxstore.Retention) {
	f.t.Helper()
	time.Sleep(2 * time.Millisecond) // SQLite's clock counts milliseconds

	for range 20 {
		n, err := f.store.Purge(f.t.Context(), keep, 2)
		require.NoError(f.t, err)
		if n == 0 {
			return
		}
	}

	require.FailNow(f.t, "the purge does not finish")
}

func TestF3_F5_MarksLastAsLongAsTheInboxRow(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		ctx := t.Context()
		f.accept("accepted", f.secret, time.Hour)
		f.postpone("retrying", f.secret)
		f.bury("dead")
		f.cancel(ctx, "accepted", true, inbox.StateCanceled)
		f.cancel(ctx, "retrying", true, inbox.StateCanceled)

		messages, stop := f.subscribe()
		for _, id := range []string{"erased", "processed"} {
			f.accept(id, "", 0)
			f.process(messages, id)
		}

		stop()
		for _, id := range []string{"dead", "erased"} {
			_, err := f.store.Erase(ctx, inbox.Erasure{MessageID: id})
			require.NoError(t, err)
		}

		canceledAt := f.finding("accepted", inbox.StateCanceled).At

		f.purgeAll(inboxstore.Retention{Stored: time.Microsecond, Processed: time.Hour, Dead: time.Microsecond})
		require.Empty(t, f.dump(f.secret))

		for id, erased := range map[string]bool{"accepted": false, "retrying": false, "dead": true} {
			require.Equal(t, erased, f.finding(id, inbox.StateCanceled).Erased, id)
			f.cancel(ctx, id, true, inbox.StateCanceled)
			f.reschedule(ctx, id, time.Now(), false, inbox.StateCanceled)
			require.Empty(t, f.acceptCanceled(id).Envelope.Message.Payload)
		}

		require.Equal(t, canceledAt, f.finding("accepted", inbox.StateCanceled).At)
		require.NotContains(t, f.finding("accepted", inbox.StateCanceled).String(), "#")
		require.True(t, f.finding("erased", inbox.StateHandled).Erased)
		require.False(t, f.finding("processed", inbox.StateHandled).Erased)

		require.Equal(t, 4, f.count("inbox_stored"))
		f.exec("DELETE FROM inbox_messages WHERE message_id = 'dead'") // an earlier release deletes only the inbox row

		f.purgeAll(inboxstore.Retention{Processed: time.Microsecond})
		for _, id := range []string{"accepted", "retrying", "dead", "erased"} {
			require.Empty(t, f.find(id), id)
		}

		require.Zero(t, f.count("inbox_stored"))
	})
}

func TestF5_ErasingADeadMessageLeavesItsKeyFree(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.bury("wrong")
		f.postpone("retrying", "")

		for id, want := range map[string]inbox.Outcome{"wrong": inbox.Fresh, "retrying": inbox.Duplicate} {
			_, err := f.store.Erase(t.Context(), inbox.Erasure{MessageID: id})
			require.NoError(t, err)
			require.Equal(t, inbox.Duplicate, f.redeliver(id))

			correction := f.key(id)
			correction.MessageID += " corrected"
			outcome, err := f.deliver(t.Context(), correction, nil)
			require.NoError(t, err)
			require.Equal(t, want, outcome, id)
		}
	})
}

// withdrawClaimed lets the only worker hold a message while the subscriber claims others. It then
// cancels, reschedules and erases them. started returns the messages that reached the handler.
func withdrawClaimed(f inboxFixture, holding <-chan struct{}, release func(), started func() []string) {
	t := f.t
	ctx := f.t.Context()
	f.accept("first", "", 0) // shows the subscriber whether the handler has the inbox middlewares
	f.awaitState("first", inbox.StateHandled)
	f.accept("busy", "", 0)
	<-holding

	var ids []string
	for _, id := range []string{"canceled", "moved", "erased"} {
		f.accept(id, "", 0)
		f.postpone(id+" retry", "")
		f.reschedule(ctx, id+" retry", time.Now(), true, inbox.StateWaiting)
		ids = append(ids, id, id+" retry")
	}

	for _, id := range ids {
		f.awaitState(id, inbox.StateRunning)
	}

	later := time.Now().Add(time.Hour)
	f.reschedule(ctx, "moved", later, true, inbox.StateAccepted)
	f.reschedule(ctx, "moved retry", later, true, inbox.StateWaiting)

	for _, suffix := range []string{"", " retry"} {
		f.cancel(ctx, "canceled"+suffix, true, inbox.StateCanceled)
		result, err := f.store.Erase(ctx, inbox.Erasure{MessageID: "erased" + suffix})
		require.NoError(t, err)
		require.Equal(t, 1, result.Canceled)
	}

	release()
	f.accept("last", "", 0)
	f.postpone("last retry", "")
	f.reschedule(ctx, "last retry", time.Now(), true, inbox.StateWaiting)

	f.awaitState("last", inbox.StateHandled)
	testutil.EventuallyNoError(t, "the handlers' starts", func() error { return atLeast(4, len(started())) })
	require.ElementsMatch(t, []string{"first", "busy", "last", "last retry"}, started())

	f.reschedule(ctx, "moved", time.Now(), true, inbox.StateAccepted)
	f.awaitState("moved", inbox.StateHandled)
}

// startLog records the messages that reach a handler.
type startLog struct {
	mu  sync.Mutex
	ids []string
}

func (l *startLog) add(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ids = append(l.ids, id)
}

func (l *startLog) get() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]string(nil), l.ids...)
}

func TestF3_F5_ClaimedMessagesCanBeWithdrawn(t *testing.T) {
	for _, mode := range []string{"transactional", "leased", "no middleware"} {
		t.Run(mode, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				f := newInboxFixture(t, s)
				var started startLog
				holding := make(chan struct{})
				released := make(chan struct{})
				release := sync.OnceFunc(func() { close(released) })
				defer release()

				// SQLite's only writer would block the test, so the worker waits before its transaction.
				inHandler := mode != "transactional" || s.work.Dialect().Name != "sqlite3"

				hold := func(msg *message.Message) {
					if msg.UUID == "busy" {
						close(holding)
						<-released
					}
				}

				handle := func(msg *message.Message) error {
					started.add(msg.UUID)

					if inHandler {
						if msg.UUID == "busy" {
							result, err := f.store.Cancel(t.Context(), f.consumer, "busy")
							assert.NoError(t, err)
							assert.Equal(t, inbox.ChangeResult{State: inbox.StateRunning}, result)
						}
						hold(msg)
					}

					return nil
				}

				subscriber, err := inboxstore.NewSubscriber(f.store, inboxstore.SubscriberConfig{Workers: 1, Poll: 50 * time.Millisecond})
				require.NoError(t, err)

				if mode == "no middleware" {
					messages, err := subscriber.Subscribe(t.Context(), f.consumer)
					require.NoError(t, err)
					var reader sync.WaitGroup
					t.Cleanup(func() { assert.NoError(t, subscriber.Close()); reader.Wait() })

					reader.Go(func() {
						for msg := range messages {
							_ = handle(msg)
							msg.Ack()
						}
					})
				} else {
					r, err := router.New(router.Config{Inbox: s.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
					require.NoError(t, err)

					r.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
						return func(msg *message.Message) ([]*message.Message, error) {
							if !inHandler {
								hold(msg)
							}
							return next(msg)
						}
					})

					var cfg router.SubscriberConfig
					if mode == "leased" {
						cfg.Mode = router.Leased
					}

					r.AddConsumerHandler(f.consumer, f.consumer, router.Configure(subscriber, cfg), handle)
					testutil.Run(t, r)
				}

				withdrawClaimed(f, holding, release, started.get)
			})
		})
	}
}

// An earlier release starts a leased handler without checking its claim.
func TestF3_ClaimOfAnEarlierReleaseCountsAsStarted(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.accept("claimed", "", 0)
		queue := queuetest.Inbox(s.work, f.consumer)
		claimed, err := queue.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "host-1", Limit: 1, Lease: time.Hour})
		require.NoError(t, err)
		require.Len(t, claimed, 1)
		f.cancel(t.Context(), "claimed", false, inbox.StateRunning)
		f.reschedule(t.Context(), "claimed", time.Now(), false, inbox.StateRunning)
	})
}

func TestF5_ErasureEndsTheImmediateRetriesOfALeasedHandler(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		r, err := router.New(router.Config{
			Inbox: s.inbox, EnableInbox: router.On, EnableOutbox: router.Off, Accepted: inboxstore.SubscriberConfig{Workers: 1},
			Retry: router.Retry{Tries: 3, Interval: time.Millisecond},
		}, nil)
		require.NoError(t, err)

		var started startLog
		r.AddConsumerHandler(f.consumer, "orders", router.Configure(make(fake.Subscription), router.SubscriberConfig{Mode: router.Leased}), func(msg *message.Message) error {
			started.add(msg.UUID)
			if msg.UUID == "last" {
				return nil
			}
			_, err := f.store.Erase(t.Context(), inbox.Erasure{MessageID: msg.UUID})
			return errors.Join(err, errors.New("declined"))
		})

		testutil.Run(t, r)
		f.accept("erased", "", 0)
		f.awaitState("erased", inbox.StateCanceled)
		f.accept("last", "", 0)

		f.awaitState("last", inbox.StateHandled)
		require.Equal(t, []string{"erased", "last"}, started.get())
	})
}

// closer is a consumer whose handler erases the tenant of its message, in the inbox and the outbox.
type closer struct {
	inboxFixture
	broker  fake.Subscription
	eraseIn func(ctx context.Context, tenant string) error
}

// newCloser starts the consumer. A message whose ID contains "retry" first fails once, and one whose
// ID contains "dead" leaves the erasure to the dead hook.
func newCloser(f inboxFixture, mode string) closer {
	t := f.t
	o := newOutboxRig(f.t, f.stores)
	c := closer{inboxFixture: f, broker: make(fake.Subscription)}
	c.eraseIn = func(ctx context.Context, tenant string) error {
		_, err := f.store.Erase(ctx, inbox.Erasure{Tenant: tenant})
		if err == nil {
			_, err = o.Erase(ctx, inbox.Erasure{Tenant: tenant})
		}
		assert.NoError(t, err, tenant)
		return err
	}

	var failed atomic.Bool
	handle := func(ctx context.Context, id string) error {
		switch {
		case strings.Contains(id, "dead"):
			return middleware.Permanent(errors.New("secret of " + id))
		case strings.Contains(id, "retry") && !failed.Swap(true):
			return errors.New("secret of " + id)
		}
		return c.eraseIn(ctx, id)
	}

	r, err := router.New(router.Config{
		Inbox: f.inbox, EnableInbox: router.On, EnableOutbox: router.Off,
		Retry:  router.Retry{Tries: 1, Aside: router.On, Pauses: []time.Duration{time.Millisecond}},
		OnDead: func(ctx context.Context, d inbox.Dead) error { return c.eraseIn(ctx, d.Tenant) },
	}, nil)
	require.NoError(t, err)

	cfg := router.SubscriberConfig{IdempotencyKey: func(msg *message.Message) (string, string) { return msg.UUID, "" }}
	switch mode {
	case "leased":
		cfg.Mode = router.Leased
	case "shared":
		cfg.Batch = 4
	}

	if source := router.Configure(c.broker, cfg); mode == "batch" {
		r.AddBatchHandler(f.consumer, "orders", source, router.BatchConfig{MaxMessages: 4, Wait: 20 * time.Millisecond},
			func(ctx context.Context, messages []*message.Message) (_ []*message.Message, err error) {
				for _, msg := range messages {
					err = errors.Join(err, handle(ctx, msg.UUID))
					ctx = msg.Context() // both contexts carry the transaction
				}
				return nil, err
			})
	} else {
		r.AddConsumerHandler(f.consumer, "orders", source, func(msg *message.Message) error { return handle(msg.Context(), msg.UUID) })
	}

	testutil.Run(t, r)
	return c
}

// of returns the fixture of a tenant. The message that closes its account has the tenant as its ID.
func (c closer) of(tenant string) inboxFixture {
	f := c.inboxFixture
	f.tenant = tenant
	f.secret = "secret of " + tenant
	return f
}

func TestF5_HandlerErasesItsOwnTenant(t *testing.T) {
	for _, mode := range []string{"transactional", "shared", "batch", "leased"} {
		t.Run(mode, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				c := newCloser(newInboxFixture(t, s), mode)
				o := newOutboxRig(t, s)
				accepted := []string{"accepted 1", "accepted 2", "accepted 3", "accepted dead"}
				sent := []string{"first", "retry", "broker dead"}

				tenants := append(accepted[:4:4], sent...)
				for _, tenant := range tenants {
					f := c.of(tenant)
					f.accept("reminder of "+tenant, "", time.Hour)
					o.add(outboxPersonal("mail to "+tenant, tenant, f.secret))
				}

				var together []inboxstore.Envelope
				for _, tenant := range accepted {
					together = append(together, c.of(tenant).envelope(tenant, "", time.Time{}))
				}

				_, err := c.store.AcceptOwn(t.Context(), together[:3]...)
				require.NoError(t, err)
				c.awaitState("accepted 3", inbox.StateHandled)
				_, err = c.store.AcceptOwn(t.Context(), together[3])
				require.NoError(t, err)

				for _, tenant := range sent {
					deliverAcked(t, c.broker, message.NewMessage(tenant, []byte(c.of(tenant).secret)))
				}

				for _, tenant := range tenants {
					state := inbox.StateHandled
					if strings.Contains(tenant, "dead") {
						state = inbox.StateCanceled
					}

					c.awaitState(tenant, state)
					if tenant != "first" && tenant != "retry" { // these have no stored row
						require.True(t, c.finding(tenant, state).Erased, tenant)
					}

					require.True(t, c.finding("reminder of "+tenant, inbox.StateCanceled).Erased, tenant)
					require.True(t, o.find("mail to " + tenant)[0].Erased, tenant)
				}

				require.Empty(t, c.dump("secret of"))
			})
		})
	}
}

func TestF5_SharedTransactionStartsNoHandlerAfterAnErasure(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		r, err := router.New(router.Config{Inbox: s.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
		require.NoError(t, err)

		var closing atomic.Value // the transaction that erases
		r.AddConsumerHandler(f.consumer, "orders", router.Configure(make(fake.Subscription), router.SubscriberConfig{Batch: 8}), func(msg *message.Message) error {
			conn, err := s.work.Conn(msg.Context())
			if err != nil || msg.UUID != "2" {
				shared := closing.Load() == conn // the same transaction, not merely an equal one
				assert.False(t, shared, "%s started after the erasure", msg.UUID)
				return err
			}

			closing.Store(conn)
			_, err = f.store.Erase(msg.Context(), inbox.Erasure{Tenant: f.tenant})
			return err
		})

		testutil.Run(t, r)
		f.accept("first", "", 0)
		f.awaitState("first", inbox.StateHandled)

		var envelopes []inboxstore.Envelope
		for i := range 8 {
			envelopes = append(envelopes, f.envelope(fmt.Sprint(i), "", time.Time{}))
		}

		_, err = f.store.AcceptOwn(t.Context(), envelopes...)
		require.NoError(t, err)
		f.awaitState("2", inbox.StateHandled)
		require.Empty(t, f.dump(f.secret))
	})
}

func TestF5_EraseAfterACancelInTheSameTransaction(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		o := newOutboxRig(t, s)
		f.accept("timeout", "", time.Hour)
		o.add(outboxPersonal("timeout", f.tenant, f.secret))

		in := inboxstore.New(s.work, inboxstore.LockWait(50*time.Millisecond))
		out := outboxstore.New(s.work, outboxstore.LockWait(50*time.Millisecond))
		require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			f.cancel(ctx, "timeout", true, inbox.StateCanceled)
			_, cancelErr := out.Cancel(ctx, "orders", "timeout")
			received, inErr := in.Erase(ctx, inbox.Erasure{Tenant: f.tenant})
			sent, outErr := out.Erase(ctx, inbox.Erasure{MessageID: "timeout"})
			assert.Equal(t, []inbox.EraseResult{{Messages: 1}, {Messages: 1}}, []inbox.EraseResult{received, sent})

			if conn, _ := s.work.Conn(ctx); s.work.Dialect().Name == "postgres" {
				n, _ := conn.Exec(ctx, "SELECT WHERE current_setting('lock_timeout') = '0'")
				assert.EqualValues(t, 1, n, "the caller's lock timeout must be restored")
			}

			return errors.Join(cancelErr, inErr, outErr)
		}))

		require.Empty(t, f.dump(f.secret))
	}, "sqlite", "postgres") // MariaDB waits for the connection's timeout
}
