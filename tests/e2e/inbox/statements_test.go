//go:build extended

package inbox_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// With pgx under database/sql, each statement is one round trip. The counts include BEGIN, COMMIT and
// the handler's insert.
func TestH6_StatementsWithoutABacklog(t *testing.T) {
	for _, c := range []struct {
		name, key    string
		accepted     bool
		small, large int64 // by the size of the tables
	}{
		{name: "publishes an event", small: 10, large: 10},
		{name: "with an ordering key", key: "key", small: 11, large: 11},
		{name: "accepted, then handled", accepted: true, small: 12, large: 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			db, dsn := fixture.OpenPostgresDSN(t)
			wire, dsn := newWire(t, dsn)

			pool := fixture.PgxStdlibExec.Open(t, dsn, 8)
			var send func(n int)
			if c.accepted {
				send = startAccepting(t, pool)
			} else {
				send = startPublishing(t, pool, c.key)
			}

			n := 0

			// Periodic work adds statements to some messages, so expect waits for a series without it.
			expect := func(want int64) {
				var counts []int64
				for len(counts) < 3 || !slices.Equal(counts[len(counts)-3:], []int64{want, want, want}) {
					require.Less(t, len(counts), 100, "want %d statements per message, got %v", want, counts)
					before := wire.asked.Load()
					n++
					send(n)

					testutil.EventuallyNoError(t, "the finished message and an idle pool", func() error {
						const query = `SELECT (SELECT count(finished_at) FROM outbox_messages) + (SELECT count(finished_at) FROM inbox_stored)`
						var finished int
						if err := db.Get(&finished, query); err != nil {
							return err
						}
						if inUse := pool.InUse(); finished != n || inUse != 0 {
							return fmt.Errorf("%d of %d messages are finished, and %d connections are in use", finished, n, inUse)
						}
						return nil
					}, testutil.Every(5*time.Millisecond))

					counts = append(counts, wire.asked.Load()-before)
				}
			}

			expect(c.small)
			db.MustExec(`INSERT INTO inbox_messages (consumer, message_id) SELECT 'other', i FROM generate_series(1, 3000) AS i;
				INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata) SELECT 'other', '', i, '', '{}' FROM generate_series(1, 3000) AS i;
				INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at) SELECT 'later', i, '', '{}', 'infinity' FROM generate_series(1, 3000) AS i`)
			expect(c.large)
		})
	}
}

func startPublishing(t *testing.T, pool fixture.Pool, key string) (send func(n int)) {
	outbox := outboxstore.New(pool.Work)
	fixture.StartForwarder(t, outbox, &fake.Publisher{}, outboxstore.ForwarderConfig{Poll: time.Hour})
	handle := fixture.InboxHandler(pool.Work, middleware.UnitOfWorkConfig{}, func(msg *message.Message) error {
		_, err := outbox.Append(msg.Context(), outboxstore.Envelope{Topic: "events", OrderingKey: key, Message: message.NewMessage(msg.UUID, nil)})
		return errors.Join(err, pool.Effect(msg.Context(), "billing", msg.UUID))
	})
	return func(n int) { fixture.DeliverUntilAcked(t, handle, n) }
}

func startAccepting(t *testing.T, pool fixture.Pool) (send func(n int)) {
	store := inboxstore.New(pool.Work)
	sub, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{Consumer: "billing", Poll: time.Hour})
	require.NoError(t, err)
	r, err := router.New(router.Config{Inbox: store, Outbox: outboxstore.New(pool.Work), Publisher: &fake.Publisher{}}, watermill.NopLogger{})
	require.NoError(t, err)

	r.AddConsumerHandler("billing", "billing", sub, func(msg *message.Message) error { return pool.Effect(msg.Context(), "billing", msg.UUID) })
	running, err := testutil.Start(t.Context(), r)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, running.Wait()) })

	return func(n int) {
		_, err := store.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: fixture.Entry("", n)})
		require.NoError(t, err)
	}
}

func TestH6_ClaimTakesTwoRoundTripsWithPgx(t *testing.T) {
	for _, driver := range []fixture.Driver{fixture.PgxNative, fixture.PgxNativeExec} {
		db, dsn := fixture.OpenPostgresDSN(t)
		db.MustExec(`ALTER TABLE outbox_messages ADD CHECK (state <> 'leased' OR current_setting('enable_seqscan') = 'off')`)

		wire, dsn := newWire(t, dsn)
		outbox := outboxstore.New(driver.Open(t, dsn, 1).Work)
		var counts []int64
		for n := range 4 { // the first claim prepares its statements
			_, err := outbox.AppendOwn(t.Context(), fixture.Entry("", n))
			require.NoError(t, err)
			before := wire.asked.Load()
			claimed, err := outbox.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "test", Limit: 10, Lease: time.Hour})
			require.NoError(t, err)
			require.Len(t, claimed, 1)

			counts = append(counts, wire.asked.Load()-before)
		}

		require.EqualValues(t, 2, slices.Min(counts), driver.Name)
	}
}

// A query that the server cannot describe makes pgx send BEGIN and the planner settings separately.
func TestH6_FailedClaimReleasesItsConnection(t *testing.T) {
	db, dsn := fixture.OpenPostgresDSN(t)
	pool := fixture.PgxNative.Open(t, dsn, 1)
	outbox := outboxstore.New(pool.Work)
	request := outboxstore.ClaimRequest{Owner: "test", Limit: 10, Lease: time.Hour}
	_, err := outbox.Claim(t.Context(), request)
	require.NoError(t, err)

	db.MustExec(`DROP TABLE outbox_messages`)
	for range 2 { // the first failure discards the prepared statement
		_, err = outbox.Claim(t.Context(), request)
		require.ErrorContains(t, err, "42P01")
		require.Zero(t, pool.InUse())
	}
}
