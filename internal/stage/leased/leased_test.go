package leased_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A15: while the handler runs, its row is committed as leased and no transaction is open. Afterward the row is
// marked as processed, and a redelivery is skipped.
func TestA15_HandlerRunsWithoutATransaction(t *testing.T) {
	b := stagetest.NewBench(t)
	b.DB.SetMaxOpenConns(1) // the handler must not hold a connection

	runs := 0
	handler := b.WithLease(stagetest.WithoutOutput(func(msg *message.Message) error {
		runs++
		_, err := uow.Tx[*sql.Tx](msg.Context())
		require.ErrorIs(t, err, uow.ErrNoTransaction)
		require.ErrorContains(t, err, "leased mode")
		b.RequireRows(t, msg.UUID+" l")
		return nil
	}))

	require.NoError(t, stagetest.Call(t, handler, "m1"))
	require.NoError(t, stagetest.Call(t, handler, "m1"))

	require.Equal(t, 1, runs)
	b.RequireRows(t, "m1 p")
	b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.handled": 1, "watermill_inbox.skipped": 1})
}

// A15: an error, a panic or a canceled context releases the lease immediately.
func TestA15_FailureFreesTheMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		ctx, cancel := context.WithCancel(t.Context())

		for _, test := range []struct {
			name string
			fail func() error
		}{
			{name: "error", fail: func() error { return stagetest.ErrPlanned }},
			{name: "panic", fail: func() error { panic(stagetest.ErrPlanned) }},
			{name: "context", fail: func() error { cancel(); return nil }},
		} {
			handler := failure.Recover(b.WithLease(stagetest.WithoutOutput(func(*message.Message) error {
				return test.fail()
			})))

			_, err := handler(message.NewMessageWithContext(ctx, "m1", []byte("{}")))
			require.Error(t, err, test.name)
			b.RequireRows(t)
		}

		require.NoError(t, stagetest.Call(t, b.WithLease(stagetest.Returning(nil)), "m1"))
		b.RequireRows(t, "m1 p")
	})
}

// A15: another delivery may be handling the message, so the failure must not count against it.
func TestA15_FailureAfterALostLeaseIsTransient(t *testing.T) {
	b := stagetest.NewBench(t)
	handler := b.WithLease(stagetest.WithoutOutput(func(*message.Message) error {
		_, err := b.DB.Exec("DELETE FROM inbox_messages")
		require.NoError(t, err)
		return stagetest.ErrPlanned
	}))

	err := stagetest.Call(t, handler, "m1")

	require.ErrorIs(t, err, inbox.ErrLeaseLost)
	require.True(t, inbox.Transient(err))
}

// A15, A4: a delivery of a leased message waits, at most until the lease expires, and then returns ErrInFlight.
// The first delivery after the expiry takes over.
func TestA15_DeliveryDuringTheLeaseIsHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the database uses the fake clock for leases
		work := testdb.New(t).Work
		store := inboxstore.New(work)
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			_, _, err := inboxtest.Protocol(store).TakeLease(ctx, inbox.Key{Consumer: "consumer", MessageID: "m1"}, 7*time.Second)
			return err
		}))

		runs := 0
		handler := middleware.Leased(work, store, middleware.LeasedConfig{
			Inbox: stagetest.FixedConsumer,
		})(stagetest.WithoutOutput(func(*message.Message) error { runs++; return nil }))

		for _, held := range []time.Duration{5 * time.Second, 2 * time.Second} {
			start := time.Now()
			err := stagetest.Call(t, handler, "m1")
			require.ErrorIs(t, err, inbox.ErrInFlight)
			require.True(t, inbox.Transient(err))
			require.Equal(t, held, time.Since(start))
		}
		require.Zero(t, runs)

		time.Sleep(time.Microsecond)
		require.NoError(t, stagetest.Call(t, handler, "m1"))
		require.NoError(t, stagetest.Call(t, handler, "m1"))
		require.Equal(t, 1, runs)
	})
}

func TestA15_LeaseIsRenewedWhileTheHandlerRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock stops during database calls; SQLite uses real time
		b := stagetest.NewBench(t)
		until := func() string { return b.Column(t, `SELECT lease_until FROM inbox_messages`)[0] }

		handler := b.WithLease(stagetest.WithoutOutput(func(msg *message.Message) error {
			for _, statement := range []string{ // a single failed renewal must not cancel the handler
				`CREATE TRIGGER fail BEFORE UPDATE ON inbox_messages BEGIN SELECT RAISE(ABORT, 'planned'); END`,
				`DROP TRIGGER fail`,
			} {
				_, err := b.DB.Exec(statement)
				require.NoError(t, err)
				time.Sleep(20 * time.Second)
				require.NoError(t, msg.Context().Err())
			}

			for range 3 {
				before := until()
				testutil.Eventually(t, "a lease that ends after "+before, func() bool { return until() > before },
					testutil.Within(time.Hour), testutil.Every(15*time.Second), testutil.Showing(until))
			}

			return msg.Context().Err()
		}))

		require.NoError(t, stagetest.Call(t, handler, "m1"))

		b.RequireRows(t, "m1 p")
	})
}

// A15: when another delivery takes over the lease, the handler's context is canceled, and neither its success nor
// its outgoing messages commit. This does not count as an attempt.
func TestA15_StaleHolderIsRefused(t *testing.T) {
	for name, notices := range map[string]bool{"by the heartbeat": true, "at its end": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // the fake clock does not advance during database calls
				b := stagetest.NewBench(t)
				outbox := b.UseOutbox()
				handler := b.WithLease(func(msg *message.Message) ([]*message.Message, error) {
					out := message.NewMessageWithContext(msg.Context(), "out", nil)
					require.NoError(t, outbox.Publisher().Publish("topic", out))

					// Another delivery takes over.
					_, err := b.DB.Exec(`UPDATE inbox_messages SET receipt = 'of another'`)
					require.NoError(t, err)
					if notices {
						<-msg.Context().Done()
					}
					return nil, nil
				})

				err := stagetest.Call(t, handler, "m1")
				require.ErrorIs(t, err, inbox.ErrLeaseLost)
				require.True(t, inbox.Transient(err))
				require.True(t, b.Log.Has("info", "WARNING: lease lost", "m1"))
				b.RequireRows(t, "m1 l")
				b.RequireSuccesses(t, "m1")
				require.Empty(t, b.Column(t, `SELECT message_id FROM outbox_messages`))
				b.RequireCounts(t, "consumer", map[string]int64{"watermill_inbox.lease_lost": 1})
			})
		})
	}
}

// A15: published messages, followed by returned messages, are committed together with the handler's success. If
// the handler fails, they are discarded.
func TestA15_OutgoingMessagesAreCommittedWithTheSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		outbox := b.UseOutbox()

		sent := func() []string {
			return b.Column(t, `SELECT topic || ' ' || message_id FROM outbox_messages ORDER BY seq`)
		}
		fail := true
		var kept context.Context
		handler := b.WithLease(func(msg *message.Message) ([]*message.Message, error) {
			kept = msg.Context()
			out := message.NewMessageWithContext(kept, "published", []byte("x"))
			require.NoError(t, outbox.Publisher().Publish("events", out))

			// These changes must not reach the outbox, because Publish has made a copy.
			out.UUID = "changed"
			out.Payload[0] = 'y'

			withoutTopic := outbox.Publisher().Publish("", message.NewMessageWithContext(kept, "m", nil))
			require.ErrorIs(t, withoutTopic, outboxstore.ErrInvalid)

			// A separate transaction commits independently.
			require.NoError(t, b.Work.Do(kept, func(ctx context.Context) error {
				return outbox.Publisher().Publish("own", message.NewMessageWithContext(ctx, "own", nil))
			}))
			require.Equal(t, []string{"own own"}, sent())

			if fail {
				return nil, stagetest.ErrPlanned
			}

			msg.UUID = "returned" // return the incoming message under a new ID
			return []*message.Message{msg}, nil
		})

		r, err := message.NewRouter(message.RouterConfig{CloseTimeout: stagetest.LongWait}, nil)
		require.NoError(t, err)
		s := stagetest.NewSource()
		r.AddHandler("consumer", "topic", s, "answers", fake.Forbidden(t), handler)
		testutil.Run(t, r)

		require.False(t, s.Deliver(t, message.NewMessage("m1", []byte("{}"))))
		require.Equal(t, []string{"own own"}, sent())

		fail = false
		require.True(t, s.Deliver(t, message.NewMessage("m1", []byte("{}"))))
		require.Equal(t, []string{"own own", "events published", "answers returned"}, sent())
		payloads := b.Column(t, `SELECT CAST(payload AS TEXT) FROM outbox_messages WHERE topic = 'events'`)
		require.Equal(t, []string{"x"}, payloads)
		b.RequireRows(t, "m1 p")

		err = outbox.Publisher().Publish("events", message.NewMessageWithContext(kept, "late", nil))
		require.ErrorIs(t, err, uow.ErrEnded, "the handler's context is over")
	})
}

// A15: an accepted message uses the inbox subscriber's lease, and is completed through that subscriber's claim.
func TestA15_AcceptedMessageInLeasedMode(t *testing.T) {
	b := stagetest.NewBench(t)
	outbox := b.UseOutbox()
	_, err := b.Store.AcceptOwn(t.Context(), inboxstore.Envelope{
		Consumer: "consumer", Topic: "topic", Message: message.NewMessage("m1", nil),
	})
	require.NoError(t, err)

	subscriber, err := inboxstore.NewSubscriber(b.Store, inboxstore.SubscriberConfig{
		Poll:     5 * time.Millisecond,
		MinRetry: time.Millisecond,
		MaxRetry: time.Millisecond,
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, subscriber.Close()) }()

	messages, err := subscriber.Subscribe(t.Context(), "consumer")
	require.NoError(t, err)

	runs := 0
	handler := b.WithLease(stagetest.WithoutOutput(func(msg *message.Message) error {
		runs++
		b.RequireRows(t, "m1 a")

		out := message.NewMessageWithContext(msg.Context(), "out", nil)
		require.NoError(t, outbox.Publisher().Publish("events", out))
		if runs == 1 {
			return stagetest.ErrPlanned
		}
		return nil
	}))

	for range 2 {
		msg := testutil.Receive(t, "a delivery of the accepted message", messages)
		if _, err := handler(msg); err != nil {
			require.ErrorIs(t, err, stagetest.ErrPlanned)
			msg.Nack()
			continue
		}

		msg.Ack()
	}

	require.Equal(t, 2, runs)
	b.RequireRows(t, "m1 p")
	require.Equal(t, []string{"out"}, b.Column(t, `SELECT message_id FROM outbox_messages`))
}

// A15, A8: the responses to both commits, of the lease and of the completion, are lost. The handler still runs
// once, its message is enqueued once, and the delivery is acked.
func TestA15_A8_LostAnswersOfCommits(t *testing.T) {
	b := stagetest.NewBench(t)
	answers := &stagetest.UncertainCommits{Beginner: uow.SQL(b.DB), Left: 1}
	b.UseDriver(answers)

	outbox := b.UseOutbox()
	runs := 0
	handler := b.WithLease(stagetest.WithoutOutput(func(msg *message.Message) error {
		runs++
		answers.Left = 1
		return outbox.Publisher().Publish("events", message.NewMessageWithContext(msg.Context(), "out", nil))
	}))

	require.NoError(t, stagetest.Call(t, handler, "m1"))

	require.Equal(t, 1, runs)
	require.Zero(t, answers.Left)
	b.RequireRows(t, "m1 p")
	require.Equal(t, []string{"out"}, b.Column(t, `SELECT message_id FROM outbox_messages`))
	require.False(t, b.Log.Has("info", "WARNING: lease lost"))
}

// A11, A15: a message without a valid ID is neither leased nor handled.
func TestA11_LeasedModeTakesNoUnusableKey(t *testing.T) {
	b := stagetest.NewBench(t)
	handler := b.WithLease(stagetest.WithoutOutput(stagetest.MustNotRun(t)))

	for want, msg := range map[error]*message.Message{
		inbox.ErrPhantom:          message.NewMessage("", nil),
		inbox.ErrNoMessageID:      message.NewMessage("", []byte("{}")),
		inbox.ErrInvalidMessageID: message.NewMessage("a\x00", nil),
	} {
		_, err := handler(msg)
		require.ErrorIs(t, err, want)
	}

	b.RequireRows(t)
}

// A10, A15: returning a message without a publish topic fails the delivery and releases the lease.
func TestA10_LeasedOutputNeedsATopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		b.UseOutbox()
		handler := b.WithLease(message.PassthroughHandler)

		require.ErrorIs(t, stagetest.Call(t, handler, "m"), middleware.ErrNoPublishTopic)
		b.RequireRows(t)
	})
}

// A15, B6: a handler that returns nil after the application's timeout may not have finished, so its success does not
// commit. It may also have finished, so it must not run again.
func TestA15_B6_HandlerThatOutlastsItsTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock does not advance during database calls
		b := stagetest.NewBench(t)
		handler := b.WithLease(stagetest.WithoutOutput(func(msg *message.Message) error {
			<-msg.Context().Done()
			return nil
		}))

		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond) // as Watermill's Timeout does
		defer cancel()

		_, err := handler(message.NewMessageWithContext(ctx, "m1", nil))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.False(t, inbox.Transient(err), "%v", err)
		require.True(t, failure.IsPermanent(err))
		b.RequireRows(t)
		b.RequireSuccesses(t, "m1")

		synctest.Wait() // a ping from the timeout may still be opening the database, which the cleanup removes
	})
}

// Canceling the handler would only make its next run block the renewals again.
func TestA15_HandlerThatBlocksItsRenewalsFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		b.DB.SetMaxOpenConns(1)

		handler := b.WithLease(stagetest.WithoutOutput(func(msg *message.Message) error {
			conn, err := b.DB.Conn(t.Context())
			time.AfterFunc(3*time.Minute, func() { _ = conn.Close() })
			time.Sleep(100 * time.Second) // returns during a renewal, while the pool is still full
			return err
		}))

		require.NoError(t, stagetest.Call(t, handler, "m1"))

		b.RequireRows(t, "m1 p")
	})
}

// unreachableDatabase is a database that fails all calls with the result of fail, once that is set.
type unreachableDatabase struct {
	uow.Beginner
	fail atomic.Pointer[func(context.Context) error]
}

func (u *unreachableDatabase) Ping(ctx context.Context) error {
	if fail := u.fail.Load(); fail != nil {
		return (*fail)(ctx)
	}
	return nil
}

func (u *unreachableDatabase) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	if err := u.Ping(ctx); err != nil {
		return nil, err
	}
	return u.Beginner.Begin(ctx, opts)
}

func TestA15_A19_OutageCancelsALeasedHandler(t *testing.T) {
	for name, outage := range map[string]struct {
		fail     func(context.Context) error
		attempts []string
	}{
		"rejected connections": {fail: func(context.Context) error { return driver.ErrBadConn }},
		// This looks like a full pooler, because the database responds as soon as the handler has returned.
		"no response": {
			fail:     func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
			attempts: []string{"1"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := stagetest.NewBench(t)
				database := &unreachableDatabase{Beginner: uow.SQL(b.DB)}
				b.UseDriver(database)

				handler := b.WithLease(stagetest.WithoutOutput(func(msg *message.Message) error {
					database.fail.Store(&outage.fail)
					defer database.fail.Store(nil)
					<-msg.Context().Done()
					return nil
				}))

				policy := func(*message.Message) middleware.RetryPolicy {
					return middleware.RetryPolicy{Hold: time.Second}
				}
				cfg := middleware.AttemptsConfig{InboxConfig: b.Config, Retry: policy}
				handler = middleware.Attempts(b.Store, cfg)(handler)
				for range 3 {
					require.ErrorIs(t, stagetest.Call(t, handler, "m1"), inbox.ErrLeaseLost)
					time.Sleep(time.Minute) // outlasts any backoff
				}

				require.Equal(t, outage.attempts, b.Column(t, `SELECT attempts FROM inbox_failures`))
			})
		})
	}
}

func TestA15_SuccessWaitsForThePoolBeyondAMiddlewaresTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := stagetest.NewBench(t)
		b.DB.SetMaxOpenConns(1)

		handler := b.WithLease(stagetest.WithoutOutput(func(*message.Message) error {
			conn, err := b.DB.Conn(t.Context())
			time.AfterFunc(10*time.Second, func() { _ = conn.Close() })
			return err
		}))

		handler = wm.Timeout(time.Second)(handler)
		handler = middleware.Attempts(b.Store, middleware.AttemptsConfig{InboxConfig: b.Config})(handler)
		require.NoError(t, stagetest.Call(t, handler, "m1"))
		b.RequireRows(t, "m1 p")
	})
}
