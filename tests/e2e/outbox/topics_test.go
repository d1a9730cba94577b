package outbox_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// C13: a backlog of an excluded topic neither starves a filtered forwarder nor slows down each of
// its claims.
func TestC13_ClaimsBesideAnExcludedBacklog(t *testing.T) {
	testutil.Extended(t)

	for name, key := range map[string]string{"no keys": "NULL", "one key each": "md5(i::text)"} {
		t.Run(name, func(t *testing.T) {
			db, _ := fixture.OpenPostgresDSN(t)
			backlog := fixture.Size(10_000, 200_000)
			_, err := db.Exec(fmt.Sprintf(`INSERT INTO outbox_messages (topic, message_id, payload, metadata, ordering_key, due_at)
				SELECT 'excluded', i, convert_to(repeat('x', 200), 'UTF8'), '{}', %s, now() - interval '1 hour' + i * interval '1 millisecond'
				FROM generate_series(1, %d) AS i`, key, backlog))
			require.NoError(t, err)

			_, err = db.Exec(`VACUUM ANALYZE outbox_messages`)
			require.NoError(t, err)

			queries, err := dialect.Postgres.Queries("outbox.sql")
			require.NoError(t, err)

			plan := fixture.Explain(t, db, queries["claim_topics"], "o", "r", 60_000_000, 200, 50, `["7a"]`, 2, time.Now().Add(-time.Minute).UnixMicro(), false, 16<<20,
				`{"patterns": [{"name": "topic", "prefix": false, "selects": true}]}`)
			require.Less(t, plan.Rows, 100.0, "a claim between searches reads the backlog: %v", plan.By)

			store := fixture.NewOutbox(db)
			opts := storage.ClaimOptions{Filter: storage.OnlyTopics("topic")}
			claim := func() (time.Duration, []outboxstore.Claimed) {
				start := time.Now()
				claimed, err := store.Claim(t.Context(), queuetest.WithOptions(outboxstore.ClaimRequest{Owner: "o", Limit: 200, Lease: time.Hour}, opts))
				require.NoError(t, err)
				return time.Since(start), claimed
			}

			search, claimed := claim()
			require.Empty(t, claimed)

			var times []time.Duration
			for i := range 21 {
				_, err := store.AppendOwn(t.Context(), fixture.Entry("", i), fixture.Entry(fmt.Sprint("z", i), 0))
				require.NoError(t, err)
				took, claimed := claim()
				require.Len(t, claimed, 2, "the next claim finds the rows that its own store has committed")
				times = append(times, took)
			}

			slices.Sort(times)
			t.Logf("beside %d rows, a search takes %v and the median claim %v", backlog, search, times[len(times)/2])

			if fixture.Full() {
				var busy time.Duration
				for range 20 {
					time.Sleep(time.Second)
					took, _ := claim()
					busy += took
				}

				t.Logf("an idle forwarder spends %v per second in claims", busy/20)
			}

			// Another process commits more keys than one search returns, and backdated rows.
			keys := orderingKeys(1200)
			backdated := make([]outboxstore.Envelope, 500)
			for i := range backdated {
				backdated[i] = outboxstore.Envelope{Topic: "topic", Message: message.NewMessage(fmt.Sprint("old/", i), nil), OccurredAt: time.Now().Add(-2 * time.Hour)}
			}

			other := fixture.NewOutbox(db)
			broker := &fake.Publisher{}
			appendEntries(t, other, keys, 2)
			_, err = other.AppendOwn(context.Background(), backdated...)
			require.NoError(t, err)

			start := time.Now()
			stop := fixture.StartForwarder(t, store, broker, outboxstore.ForwarderConfig{Topics: outboxstore.OnlyTopics("topic")})
			testutil.EventuallyNoError(t, "the forwarded messages", func() error {
				return fixture.AtLeast(broker.Count(), 2*len(keys)+len(backdated))
			}, testutil.Within(4*fixture.Timeout))

			t.Logf("%d rows of another process took %v", broker.Count(), time.Since(start))
			stop()
			keyed := slices.DeleteFunc(broker.IDs(), func(id string) bool { return id[0] == 'o' })
			require.Empty(t, requireOrder(t, keyed, keys, 2))

			var untouched int
			require.NoError(t, db.Get(&untouched, `SELECT count(*) FROM outbox_messages WHERE topic = 'excluded' AND state = 'pending' AND attempt = 0`))
			require.Equal(t, backlog, untouched)
		})
	}
}

// C13: lib/pq sets the client encoding to UTF-8, whereas pgx keeps the database's encoding.
func TestC13_KeysInALatin1Database(t *testing.T) {
	dsn := servicetest.PostgresDSN(t)
	admin := fixture.OpenPlain(t, dsn)
	var name string
	require.NoError(t, admin.Get(&name, `SELECT current_database() || '_latin1'`))
	_, err := admin.Exec(`CREATE DATABASE ` + name + ` ENCODING 'LATIN1' LC_COLLATE 'C' LC_CTYPE 'C' TEMPLATE template0`)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, testutil.DropPostgres(admin.DB, name)) })

	dsn = fixture.WithPath(t, dsn, "/"+name)
	require.NoError(t, migrate.Up(t.Context(), fixture.OpenPlain(t, dsn).DB, dialect.Postgres))

	for _, c := range []struct {
		driver fixture.Driver
		key    string
	}{{fixture.PQPrepared, "Zoë"}, {fixture.PgxNative, "René"}, {fixture.PgxNative, "Łukasz"}} {
		store := outboxstore.New(c.driver.Open(t, dsn, 2).Work)
		_, err := store.AppendOwn(t.Context(), fixture.Entry(c.key, 0))
		require.NoError(t, err)
		opts := storage.ClaimOptions{Filter: storage.OnlyTopics("topic")}

		claimed, err := store.Claim(t.Context(), queuetest.WithOptions(outboxstore.ClaimRequest{Owner: "o", Limit: 10, Lease: time.Hour}, opts))
		require.NoError(t, err, c.key)
		require.Len(t, claimed, 1, c.key)
	}
}
