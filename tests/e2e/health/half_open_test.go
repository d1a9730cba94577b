//go:build extended

package health

import (
	"context"
	"database/sql"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/halfopen"
	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The connections become half open before a statement of one handler, and before the COMMIT of
// another. Each message has only one attempt.
func TestA19_HalfOpenConnections(t *testing.T) {
	eachDriver(t, recoverFromHalfOpen)
}

func recoverFromHalfOpen(t *testing.T, driver string) {
	poolSize := 3
	if driver == "pgxpool" {
		poolSize = 10 // pgxpool frees the slot of an unresponsive connection only after 15 s
	}

	s := newService(t, driver, poolSize)
	require.NoError(t, s.exec(t.Context(), "CREATE TABLE effects (id varchar(20))"))
	s.fill(t, poolSize)
	broker := gochannel.NewGoChannel(gochannel.Config{}, nil)
	published, err := broker.Subscribe(t.Context(), "done")
	require.NoError(t, err)

	r, err := router.New(router.Config{
		Inbox: s.inbox, Outbox: outboxstore.New(s.work), Publisher: broker, Retry: router.Retry{Tries: 1, MaxAttempts: 1},
		Accepted: inboxstore.SubscriberConfig{Lease: lease, Poll: time.Second}, Forwarder: outboxstore.ForwarderConfig{Lease: lease},
	}, nil)
	require.NoError(t, err)

	entered := make(chan struct{})
	abandoned := make(chan struct{})
	stopAt := func(id string, msg *message.Message) {
		if msg.UUID == id {
			select {
			case entered <- struct{}{}:
				<-abandoned
			case <-abandoned:
			}
		}
	}

	subscriber := router.Configure(broker, router.SubscriberConfig{EnableInbox: router.On, EnableOutbox: router.On, EnableAccepted: router.On})
	r.AddHandler("jobs", "jobs", subscriber, "done", broker, func(msg *message.Message) ([]*message.Message, error) {
		stopAt("statement", msg)
		err := s.work.Do(msg.Context(), func(ctx context.Context) error {
			return s.exec(ctx, "INSERT INTO effects VALUES ('"+msg.UUID+"')")
		})
		stopAt("commit", msg)

		if msg.UUID != "later" {
			return nil, err
		}

		return []*message.Message{message.NewMessage("output", []byte("{}"))}, err
	})

	run(t, r)
	s.accept(t, "statement")
	testutil.Receive(t, "the handler of the accepted message", entered, patiently)
	require.NoError(t, broker.Publish("jobs", message.NewMessage("commit", []byte("{}"))))
	testutil.Receive(t, "the handler of the broker's message", entered, patiently)

	began := time.Now()
	s.proxy.abandon(true)
	close(abandoned)
	s.accept(t, "later")

	if driver != "pq" { // there, the calls can end as soon as the fault is found
		awaitNotReady(t, r, "stopped responding")
		t.Logf("readiness failed after %s", time.Since(began))
	}

	require.NoError(t, r.Live())
	testutil.Receive(t, "the published message", published, patiently).Ack()
	t.Logf("a new message was handled and published after %s", time.Since(began))
	s.awaitCount(t, "SELECT count(DISTINCT id) FROM effects", 3)
	t.Logf("the interrupted messages were handled after %s", time.Since(began))
	require.NoError(t, r.Live())
	awaitReady(t, r)
	require.NoError(t, r.Close())
	s.awaitCount(t, "SELECT count(*) FROM effects", 3)
}

// Only claims, polls, lease renewals and reads of pauses are waiting, and there is no router.
func TestA19_HalfOpenConnectionsOfAnIdleSubscriber(t *testing.T) {
	eachDriver(t, func(t *testing.T, driver string) {
		s := newService(t, driver, 8)
		s.fill(t, 8)
		subscriber, err := inboxstore.NewSubscriber(s.inbox, inboxstore.SubscriberConfig{Lease: lease, Workers: 2})
		require.NoError(t, err)

		messages, err := subscriber.Subscribe(t.Context(), "jobs")
		require.NoError(t, err)
		s.accept(t, "before")
		before := testutil.Receive(t, "the message from before the outage", messages, patiently)

		began := time.Now()
		s.proxy.abandon(true)
		s.accept(t, "after")

		for id := ""; id != "after"; { // without the inbox middleware, a message can be delivered twice
			msg := testutil.Receive(t, "the message from after the outage", messages, patiently)
			id = msg.UUID
			msg.Ack()
		}

		t.Logf("the subscriber resumed after %s", time.Since(began))
		before.Ack()
		require.NoError(t, subscriber.Close())
	})
}

// The connections become half open at an arbitrary point. The handler has no timeout.
func TestA19_HalfOpenConnectionsUnderLoad(t *testing.T) {
	eachDriver(t, func(t *testing.T, driver string) {
		const messages, poolSize = 60, 8 // PgBouncer has 8 server connections
		s := newService(t, driver, poolSize)
		require.NoError(t, s.exec(t.Context(), "CREATE TABLE effects (id varchar(20))"))

		for i := range messages {
			s.accept(t, strconv.Itoa(i))
		}

		s.fill(t, poolSize)
		r, err := router.New(router.Config{Inbox: s.inbox}, nil)
		require.NoError(t, err)
		stored, err := inboxstore.NewSubscriber(s.inbox, inboxstore.SubscriberConfig{Workers: 6, Lease: lease})
		require.NoError(t, err)

		var handled atomic.Int64
		abandoned := make(chan time.Time, 1)
		resumed := make(chan time.Time, 1)
		r.AddConsumerHandler("jobs", "jobs", stored, func(msg *message.Message) error {
			switch handled.Add(1) {
			case 20:
				s.proxy.abandon(true)
				abandoned <- time.Now()
			case 40:
				resumed <- time.Now()
			}
			return s.exec(msg.Context(), "INSERT INTO effects VALUES ('"+msg.UUID+"')")
		})

		run(t, r)
		began := testutil.Receive(t, "the loss of the connections", abandoned, patiently)
		testutil.Eventually(t, "readiness to fail or work to resume", func() bool {
			return len(resumed) > 0 || r.Ready(t.Context()) != nil
		}, patiently, testutil.Every(halfopen.Interval/5))

		t.Logf("readiness failed or work resumed after %s", time.Since(began))
		t.Logf("work resumed after %s", testutil.Receive(t, "work to resume", resumed, patiently).Sub(began))
		s.awaitCount(t, "SELECT count(DISTINCT id) FROM effects", messages)
		t.Logf("all messages were handled after %s", time.Since(began))
		require.NoError(t, r.Live())
		require.NoError(t, r.Close())
		s.awaitCount(t, "SELECT count(*) FROM effects", messages)
	})
}

// inBackground makes a call that never returns fail the test.
func inBackground(t *testing.T, call func() error) error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return testutil.Receive(t, "the result of the call", result, patiently)
}

func TestA19_HalfOpenCommitHasAnUnknownOutcome(t *testing.T) {
	eachDriver(t, func(t *testing.T, driver string) {
		s := newService(t, driver, 4)
		s.fill(t, 4)

		err := inBackground(t, func() error {
			return s.work.Do(t.Context(), func(ctx context.Context) error {
				defer s.proxy.abandon(true)
				return s.exec(ctx, "SELECT 1")
			})
		})
		require.ErrorIs(t, err, uow.ErrOutcomeUnknown)
		require.Equal(t, dialect.Infrastructure, s.work.Class(err))
		require.NoError(t, s.exec(t.Context(), "SELECT 1"))
	})
}

// No other call can reveal the fault, and the server's side stays open.
func TestA19_OnlyConnectionIsHalfOpen(t *testing.T) {
	eachDriver(t, func(t *testing.T, driver string) {
		s := newService(t, driver, 1)
		ctx := txmark.WithLibraryStatement(context.Background()) // on MySQL, the application's statements need a second connection
		err := inBackground(t, func() error { return s.exec(ctx, swallowed) })
		require.ErrorIs(t, err, halfopen.ErrUnresponsive)
		require.Equal(t, dialect.Infrastructure, s.work.Class(err))
		require.NoError(t, s.exec(t.Context(), "SELECT 1"))
	})
}

func (s *service) look(ctx context.Context) error {
	rows, err := backend.Of(s.work).Look(ctx, "SELECT $1::int", 1)
	if err != nil {
		return err
	}
	return rows.Close()
}

// lib/pq keeps the connection of an abandoned query, which must never be the last connection.
func TestA19_HalfOpenPreparedQuery(t *testing.T) {
	t.Parallel()

	for _, poolSize := range []int{1, 2} {
		s := newService(t, "pq", poolSize)
		require.NoError(t, s.look(t.Context()))
		for range poolSize {
			s.proxy.abandon(true)
			require.NoError(t, inBackground(t, func() error { return s.look(t.Context()) }))
		}
	}
}

// lib/pq ignores the cancellation while it waits for the server.
func TestA19_CancellationInterruptsAHalfOpenConnection(t *testing.T) {
	t.Parallel()

	s := newService(t, "pq", 2)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	require.ErrorIs(t, inBackground(t, func() error {
		return s.work.Do(ctx, func(context.Context) error {
			s.proxy.silent.Store(true)
			cancel()
			return nil
		})
	}), context.Canceled)

	ctx, cancel = context.WithTimeout(t.Context(), halfopen.Interval)
	defer cancel()

	require.ErrorIs(t, inBackground(t, func() error { return s.work.Ping(ctx) }), context.DeadlineExceeded, "the handshake gets no response")
	s.proxy.silent.Store(false)
	require.NoError(t, s.exec(t.Context(), "SELECT 1"))
}

// lib/pq waits for the server while it closes the cached statements of an expired connection.
func TestA19_ExpiredHalfOpenConnectionsLeaveThePool(t *testing.T) {
	t.Parallel()

	s := newService(t, "pq", 2)
	db := backend.Of(s.work).StandardPool()
	require.NoError(t, s.look(t.Context()))
	require.NoError(t, s.work.Do(t.Context(), s.look)) // prepares it on the other connection
	s.proxy.abandon(true)

	db.SetConnMaxLifetime(time.Millisecond)
	testutil.EventuallyEqual(t, "the expiry of the idle connections", 0, func() int {
		return db.Stats().Idle
	}, patiently)

	require.NoError(t, inBackground(t, func() error { return s.exec(t.Context(), "SELECT 1") }))
	testutil.EventuallyEqual(t, "the release of every connection", 0, func() int { return db.Stats().InUse }, patiently)
}

func TestA19_DirectCommitReleasesTheConnection(t *testing.T) {
	t.Parallel()

	for _, driver := range []string{"pq", "pgx", "mysql"} {
		s := newService(t, driver, 1)
		require.ErrorIs(t, s.work.Do(t.Context(), func(ctx context.Context) error {
			tx, err := uow.Tx[*sql.Tx](ctx)
			require.NoError(t, err)
			require.NoError(t, tx.Commit())
			require.NoError(t, inBackground(t, func() error { return s.exec(t.Context(), "SELECT 1") }))
			return nil
		}), uow.ErrEnded)
	}
}
