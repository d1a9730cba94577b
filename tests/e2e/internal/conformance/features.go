package conformance

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The cases in this file depend on how the driver sends statements, arguments and results.

// awkward has the characters that matter to a driver that writes arguments into the statement.
const awkward = `o'neill \x41 "$1" ? -- ü👍`

func startsUnderStrict(s *service) {
	require.NoError(s.t, migrate.Up(s.t.Context(), s.db, s.Dialect))
	// The test servers run without fsync.
	b := s.serve(router.Config{Strict: true, AcceptWarnings: []string{"database_can_lose_messages"}, Publisher: &recorder{}}, router.SubscriberConfig{}, s.effect)
	b.send("a")
	b.send("a")
	require.Equal(s.t, outcome{effects: 1}, s.outcome())
	require.NotContains(s.t, s.log.String(), "dependency_unreadable")
}

func delayedRetry(s *service) {
	var runs atomic.Int32
	retry := router.Retry{Tries: 1, Aside: router.On, Pauses: []time.Duration{time.Second}}
	s.serve(router.Config{Retry: retry}, router.SubscriberConfig{}, func(msg *message.Message) error {
		assert.Equal(s.t, everyByte(), []byte(msg.Payload))
		if runs.Add(1) == 1 {
			return errors.New("unavailable")
		}
		return s.effect(msg)
	}).send("a")

	testutil.EventuallyEqual(s.t, "the retry", outcome{effects: 1}, s.outcome, testutil.Within(patience))
}

func outbox(s *service) {
	published := &recorder{}
	s.serve(router.Config{Publisher: published}, router.SubscriberConfig{}, s.effect)
	s.deliversOnce(s.enqueue, published)
}

func accepted(s *service) {
	handled := &recorder{}
	s.serve(router.Config{}, router.SubscriberConfig{}, handled.handle)
	s.deliversOnce(s.accept, handled)
}

// deliversOnce stores each message twice. Different statements handle single messages, batches and ordering keys.
func (s *service) deliversOnce(store func(...outboxstore.Envelope), got *recorder) {
	payloads := [][]byte{everyByte(), nil, {}, []byte(`{"a": 1}`)}
	want := &recorder{}
	stored := 0
	for _, key := range []string{"", awkward} {
		for _, size := range []int{1, 1, 1, 1, 12} {
			var batch []outboxstore.Envelope
			for range size {
				e := envelope(fmt.Sprint(stored), payloads[stored%len(payloads)])
				e.OrderingKey = key
				e.Tenant = key
				e.Message.Metadata["text"] = awkward
				require.NoError(s.t, want.handle(e.Message))
				batch = append(batch, e)
				stored = stored + 1
			}

			store(batch...)
			store(batch...)
			testutil.EventuallyEqual(s.t, "the deliveries", 0, s.unfinished, testutil.Within(patience))
		}
	}

	require.Equal(s.t, want.sorted(), got.sorted())
}

func times(s *service) {
	e := envelope("a", nil)
	e.DueAt = time.Now().Add(time.Hour).Truncate(time.Microsecond).In(time.FixedZone("", -9*3600-1800))
	e.OccurredAt = time.Date(1969, 12, 31, 23, 0, 0, 123456000, time.UTC)
	s.enqueue(e)
	s.accept(e)

	rows, err := s.outbox.List(s.t.Context(), outboxstore.Filter{})
	require.NoError(s.t, err)
	require.Len(s.t, rows, 1)
	require.WithinDuration(s.t, e.DueAt, rows[0].Envelope.DueAt, 0)
	require.WithinDuration(s.t, e.OccurredAt, rows[0].Envelope.OccurredAt, 0)

	found, err := s.inbox.Find(s.t.Context(), inbox.Lookup{MessageID: "a"})
	require.NoError(s.t, err)
	require.Len(s.t, found, 1)
	require.WithinDuration(s.t, e.DueAt, found[0].At, 0)
	require.WithinDuration(s.t, time.Now(), found[0].Now, patience)
}

// Another replica's commit wakes a receiver that would not poll in time. A driver without notifications says so.
func notification(s *service) {
	poll := time.Hour
	got := &recorder{}

	if s.Polls {
		poll = time.Second
	}

	cfg := router.Config{Publisher: got, Forwarder: outboxstore.ForwarderConfig{Poll: poll}, Accepted: inboxstore.SubscriberConfig{Poll: poll}}
	s.serve(cfg, router.SubscriberConfig{}, got.handle)

	if s.Polls {
		s.await("the log line", func() bool {
			return s.log.Has("info", "notifications_unavailable") || s.log.Has("error", "notifications_unavailable")
		})
	}

	other := s.replica(2)
	for round := 1; round <= 3; round++ { // the first messages can arrive before the first poll
		other.enqueue(envelope(fmt.Sprint("published", round), nil))
		other.accept(envelope(fmt.Sprint("accepted", round), nil))
		testutil.EventuallyEqual(s.t, "the deliveries", 2*round, func() int {
			return len(got.sorted())
		}, testutil.Within(patience))
	}
}

// Two replicas share two slots.
func throttled(s *service) {
	require.NoError(s.t, migrate.Throttle(s.t.Context(), s.db, s.Dialect))
	var running atomic.Int32
	handled := &recorder{}
	for _, r := range []*service{s, s.replica(4)} {
		subscriber, err := throttle.NewSubscriber(r.inbox, throttle.Config{
			Consumer: consumer, Total: throttle.Rule{Running: 2, Starts: 30}, PerTenant: func(string) throttle.Rule { return throttle.Rule{Starts: 5} },
		})
		require.NoError(s.t, err)

		r.start(router.Config{}, router.Configure(subscriber, router.SubscriberConfig{Mode: router.Leased}), func(msg *message.Message) error {
			assert.LessOrEqual(s.t, running.Add(1), int32(2))
			defer running.Add(-1)
			time.Sleep(30 * time.Millisecond)
			return handled.handle(msg)
		})
	}

	const messages = 20
	for i := range messages {
		e := envelope(fmt.Sprint(i), nil)
		if i%2 == 0 {
			e.Tenant = awkward
			e.OrderingKey = fmt.Sprint(i % 3)
		}
		s.accept(e)
	}

	testutil.EventuallyEqual(s.t, "the deliveries", 0, s.unfinished, testutil.Within(patience))
	require.Len(s.t, handled.sorted(), messages)
	require.Len(s.t, slices.Compact(handled.sorted()), messages)
}

// An operator opens the console, erases a tenant, replays a dead message and purges.
func operator(s *service) {
	ctx := s.t.Context()
	var fixed atomic.Bool
	s.serve(router.Config{Retry: oneAttempt}, router.SubscriberConfig{}, func(msg *message.Message) error {
		if !fixed.Load() {
			return errors.New("declined")
		}
		return s.effect(msg)
	}).send("a")

	scheduled := envelope("b", []byte("personal"))
	scheduled.Tenant = awkward
	scheduled.DueAt = time.Now().Add(time.Hour)
	s.enqueue(scheduled)
	s.accept(scheduled)

	pages, err := console.New(console.Config{Inbox: s.inbox, Outbox: s.outbox, Timeout: patience, Access: func(*http.Request) console.Access {
		return console.Access{User: "operator", See: true, Payloads: true}
	}})
	require.NoError(s.t, err)

	for _, target := range []string{"/", "/inbox", "/inbox?payload=ABC", "/outbox", "/find?id=a", "/failures"} {
		response := httptest.NewRecorder()
		pages.ServeHTTP(response, httptest.NewRequestWithContext(ctx, http.MethodGet, target, nil))
		assert.Less(s.t, response.Code, http.StatusBadRequest, target)
	}

	_, err = s.inbox.Erase(ctx, inbox.Erasure{Tenant: awkward})
	require.NoError(s.t, err)
	_, err = s.outbox.Erase(ctx, inbox.Erasure{Tenant: awkward})
	require.NoError(s.t, err)
	require.Zero(s.t, s.count("inbox_stored WHERE length(payload) = 8")+s.count("outbox_messages WHERE length(payload) = 8"))

	fixed.Store(true)
	_, err = s.inbox.ReplayAllDead(ctx, inboxstore.DeadFilter{})
	require.NoError(s.t, err)
	testutil.EventuallyEqual(s.t, "the replay", outcome{effects: 1}, s.outcome, testutil.Within(patience))

	s.await("the purge", func() bool {
		_, err := s.inbox.Purge(ctx, inboxstore.Retention{Processed: time.Millisecond, Stored: time.Millisecond, Dead: time.Millisecond}, 100)
		require.NoError(s.t, err)
		return s.count("inbox_messages WHERE message_id = 'a'") == 0
	})
}

// A leased handler fills its pool for two leases. Another replica with the same message must not run it too.
func leaseInFullPool(s *service) {
	const lease = 6 * time.Second
	var calls atomic.Int32
	leased := router.SubscriberConfig{Mode: router.Leased, Lease: lease}
	small := s.replica(1)
	other := s.serve(router.Config{}, leased, func(*message.Message) error { calls.Add(1); return nil })

	awaitAck := small.serve(router.Config{}, leased, func(msg *message.Message) error {
		return small.work.Do(msg.Context(), func(context.Context) error {
			calls.Add(1)
			time.Sleep(2 * lease)
			return nil
		})
	}).begin("a")

	s.await("the first call", func() bool { return calls.Load() > 0 })
	other.send("a")
	awaitAck()
	require.EqualValues(s.t, 1, calls.Load())
}

// A repository's transaction and prepared statement commit or roll back with the handler.
func ambient(s *service) {
	db := uow.Ambient(s.work)
	insert := "INSERT INTO effects VALUES (?)"
	s.t.Cleanup(func() { _ = db.Close() })

	if s.onPostgres() {
		insert = "INSERT INTO effects VALUES ($1)"
	}

	save := func(ctx context.Context, id string) error {
		tx, err := db.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }()

		statement, err := tx.PrepareContext(ctx, insert)
		if err != nil {
			return err
		}
		defer func() { _ = statement.Close() }()

		if _, err := statement.ExecContext(ctx, id); err != nil {
			return err
		}

		return tx.Commit()
	}

	b := s.serve(router.Config{Retry: oneAttempt}, router.SubscriberConfig{}, func(msg *message.Message) error {
		assert.NoError(s.t, save(msg.Context(), msg.UUID))
		if msg.UUID == "declined" {
			return errors.New("declined")
		}
		return nil
	})

	b.send("paid")
	b.send("declined")
	require.Equal(s.t, outcome{effects: 1, dead: 1}, s.outcome())
}

// The driver accepts each level that a handler can ask for.
func isolationLevels(s *service) {
	for _, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable} {
		require.NoError(s.t, s.work.Do(s.t.Context(), func(ctx context.Context) error { return s.inTx(ctx, "INSERT INTO effects VALUES ('a')") }, uow.At(level)))
	}
	require.Equal(s.t, outcome{effects: 3}, s.outcome())
}

// The connection parameters in a remedy fix the problem with this driver.
func remedies(s *service) {
	ctx := s.t.Context()
	parameters := regexp.MustCompile(`open the database with \??(\S+)`)
	unsafe := s.replica(1)
	_, err := unsafe.db.ExecContext(ctx, "PRAGMA synchronous = OFF; PRAGMA busy_timeout = 0")
	require.NoError(s.t, err)

	warnings, err := backend.Of(unsafe.work).Warnings(ctx)
	require.NoError(s.t, err)
	require.Len(s.t, warnings, 1)

	failed := unsafe.inbox.Check(ctx)
	require.Error(s.t, failed)

	var dsn strings.Builder
	dsn.WriteString(s.newDSN(s.t))
	for _, remedy := range []string{failed.Error(), warnings[0].Remedy} {
		require.Regexp(s.t, parameters, remedy)
		dsn.WriteString("&" + parameters.FindStringSubmatch(remedy)[1])
	}

	conn, err := s.db.Driver().Open(dsn.String()) // without the parameters that Open adds
	require.NoError(s.t, err)
	db := sql.OpenDB(opened{conn, s.db.Driver()})
	defer func() { _ = db.Close() }()

	var settings string
	const query = "SELECT journal_mode || ' ' || synchronous || ' ' || timeout FROM pragma_journal_mode, pragma_synchronous, pragma_busy_timeout"
	require.NoError(s.t, db.QueryRowContext(ctx, query).Scan(&settings))
	require.Equal(s.t, "wal 2 5000", settings)
}

// opened is a connector for a single connection.
type opened struct {
	conn   driver.Conn
	driver driver.Driver
}

func (o opened) Connect(context.Context) (driver.Conn, error) { return o.conn, nil }
func (o opened) Driver() driver.Driver                        { return o.driver }
