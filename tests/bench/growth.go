package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// growthCases compare the cost of each operation on large and small tables.
func growthCases(full bool) []benchmark {
	sizes := []int{1_000_000}
	if full {
		sizes = append(sizes, 10_000_000)
	}

	var all []benchmark
	for _, large := range sizes {
		for _, ids := range []idKind{timeOrdered, random} {
			bound := atMost(1.3)
			if ids == random { // no target, because random IDs spread over the whole index
				bound = target{}
			}

			over := fmt.Sprintf(", %s ids, %s / 1,000 rows", ids, number(float64(large)))
			all = append(all, benchmark{
				name: fmt.Sprintf("G1 inbox of %s rows, %s ids", number(float64(large)), ids),
				lines: []line{
					{"G1", "insert an inbox row" + over, "ms", "stage large", "stage small", bound},
					{"G1", "skip a duplicate" + over, "ms", "skip large", "skip small", bound},
					{"G1", "purge chunk of 1,000" + over, "ms", "purge large", "purge small", bound},
					{"G1", "WAL per inbox row" + over, "bytes", "wal large", "wal small", target{}},
				},
				open: func(t *T) []side {
					return []side{inboxGrowth(t, "small", 1000, ids), inboxGrowth(t, "large", t.size(large), ids)}
				},
			})
		}

		over := fmt.Sprintf(", %s / 1,000 pending and as many published rows", number(float64(large)))
		all = append(all, benchmark{
			name: fmt.Sprintf("G1 outbox of %s rows", number(float64(large))),
			lines: []line{
				{"G1", "claim of 100" + over, "ms", "claim large", "claim small", atMost(1.3)},
				// Stats counts at most StatsLimit rows, so its time grows up to that table size.
				{"G1", fmt.Sprintf("stats, %s / %s pending and as many published rows", number(float64(large)), number(outboxstore.StatsLimit)), "ms", "stats large", "stats bound", atMost(1.3)},
				{"G1", "stats" + over, "ms", "stats large", "stats small", target{}},
				{"G1", "append one outbox message" + over, "ms", "stage large", "stage small", atMost(1.3)},
				{"G1", "purge chunk of 1,000" + over, "ms", "purge large", "purge small", atMost(1.3)},
			},
			open: func(t *T) []side {
				return []side{outboxGrowth(t, "small", 1000), outboxGrowth(t, "bound", outboxstore.StatsLimit), outboxGrowth(t, "large", t.size(large))}
			},
		})
	}

	return all
}

type idKind int

const (
	timeOrdered idKind = iota
	random
)

func (k idKind) String() string { return [...]string{"time-ordered", "random"}[k] }

func (k idKind) fresh() string {
	if k == random {
		return watermill.NewUUID()
	}
	return watermill.NewULID()
}

// expression returns the SQL for the ID of row i. Time-ordered IDs sort before every current ULID.
func (k idKind) expression() string {
	if k == random {
		return `gen_random_uuid()::text`
	}
	return `'00' || lpad(i::text, 24, '0')`
}

const (
	purgeChunk = 1000
	// retention is long enough that a purge deletes only the rows that were backdated for it.
	retention = 24 * time.Hour
	timed     = 100 // sequential operations of each kind per round; the median is reported
)

// times runs operation n times in sequence and returns the median duration in milliseconds.
func times(t *T, n int, operation func(i int) error) float64 {
	took := make([]float64, n)
	for i := range n {
		began := time.Now()
		require.NoError(t, operation(i))
		took[i] = time.Since(began).Seconds() * 1000
	}
	slices.Sort(took)
	return quantile(took, 0.5)
}

// inboxGrowth fills an inbox with one chunk of expired rows per round, followed by the retained rows.
func inboxGrowth(t *T, name string, rows int, ids idKind) side {
	db := newDatabase(t)
	work := openPgx(t, db.dsn, 1).work
	store := inboxstore.New(work)

	old := (t.rounds + 2) * purgeChunk
	db.exec(t, `
		INSERT INTO inbox_messages (consumer, message_id, recorded_at)
		SELECT $1, `+ids.expression()+`, now() - CASE WHEN i <= $2::int THEN interval '2 days' ELSE interval '1 hour' END
		FROM generate_series(1, $2::int + $3::int) AS i`, consumer, old, rows)

	db.exec(t, `VACUUM ANALYZE inbox_messages`)
	db.exec(t, `CHECKPOINT`)

	begin := func(id string, want inbox.Outcome) error {
		return work.Do(t.Context(), func(ctx context.Context) error {
			got, err := store.TryBegin(ctx, inbox.Key{Consumer: consumer, MessageID: id})
			if err == nil && got != want {
				err = fmt.Errorf("%s is %v, not %v", id, got, want)
			}
			return err
		})
	}

	n := t.size(timed)
	round := 0
	known := db.sample(t, n)
	return func(t *T) figures {
		before := db.count(t, `SELECT count(*) FROM inbox_messages`)
		part := known[round%len(known)]
		round++
		f := figures{}
		start := db.walPosition(t)

		f["stage "+name] = times(t, n, func(int) error { return begin(ids.fresh(), inbox.Fresh) })
		f["wal "+name] = float64(db.walPosition(t)-start) / float64(n)
		f["skip "+name] = times(t, n, func(i int) error { return begin(part[i], inbox.Duplicate) })
		f["purge "+name] = times(t, 1, func(int) error {
			purged, err := store.Purge(t.Context(), inboxstore.Retention{Processed: retention}, purgeChunk)
			if err == nil && purged != purgeChunk {
				err = fmt.Errorf("%d rows were purged, not %d", purged, purgeChunk)
			}
			return err
		})

		require.Equal(t, before+n-purgeChunk, db.count(t, `SELECT count(*) FROM inbox_messages`), "rows")
		return f
	}
}

// sample picks n random handled messages per round. Rounds use different messages, so that a round does not benefit
// from rows that an earlier round has cached.
func (d database) sample(t *T, n int) [][]string {
	wanted := n * (t.rounds + 1)
	rows, err := d.db.QueryContext(t.Context(), `SELECT message_id FROM inbox_messages WHERE recorded_at > now() - interval '1 day' ORDER BY random() LIMIT $1`, wanted)
	require.NoError(t, err)
	defer func() { _ = rows.Close() }()

	var ids []string
	for rows.Next() {
		var id string
		require.NoError(t, rows.Scan(&id))
		ids = append(ids, id)
	}

	require.NoError(t, rows.Err())
	var parts [][]string
	for part := range slices.Chunk(ids, n) {
		if len(part) == n {
			parts = append(parts, part)
		}
	}

	require.NotEmpty(t, parts, "messages to be skipped")
	return parts
}

// walPosition returns the number of WAL bytes that the server has written.
func (d database) walPosition(t *T) int {
	return d.count(t, `SELECT (pg_current_wal_insert_lsn() - '0/0')::bigint`)
}

// outboxGrowth fills an outbox with equal numbers of pending and forwarded rows, and with expired chunks to purge.
func outboxGrowth(t *T, name string, rows int) side {
	o := newOutbox(t)
	old := (t.rounds + 2) * purgeChunk
	o.exec(t, `
		INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at, state, finished_at)
		SELECT 'topic', '00' || lpad(i::text, 24, '0'), $1, '{}', now(),
		       CASE WHEN i <= $2::int + $3::int THEN 'forwarded' ELSE 'pending' END,
		       now() - CASE WHEN i <= $2::int THEN interval '2 days' WHEN i <= $2::int + $3::int THEN interval '1 hour' END
		FROM generate_series(1, $2::int + 2 * $3::int) AS i`, payload, old, rows)

	o.exec(t, `VACUUM ANALYZE outbox_messages`)
	o.exec(t, `CHECKPOINT`)

	n := t.size(timed)
	const claims, limit = 8, 100
	return func(t *T) figures {
		f := figures{}
		f["stage "+name] = times(t, n, func(int) error {
			results, err := o.store.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "topic", Message: message.NewMessage(watermill.NewULID(), payload)})
			if err == nil && results[0].Outcome != outboxstore.Enqueued {
				err = fmt.Errorf("a new message was %v", results[0].Outcome)
			}
			return err
		})

		f["stats "+name] = times(t, 10, func(int) error {
			stats, err := o.store.Stats(t.Context())
			if err == nil && stats.Pending < int64(min(rows, outboxstore.StatsLimit)) {
				err = fmt.Errorf("stats count %d pending rows, there are at least %d", stats.Pending, rows)
			}
			return err
		})

		var leases []outboxstore.Lease
		f["claim "+name] = times(t, min(claims, max(1, rows/limit)), func(int) error {
			claimed, err := o.store.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "bench", Limit: min(limit, rows), Lease: time.Hour})
			if err == nil && len(claimed) != min(limit, rows) {
				err = fmt.Errorf("%d rows were claimed, not %d", len(claimed), limit)
			}
			for _, c := range claimed {
				leases = append(leases, c.Lease)
			}
			return err
		})

		f["purge "+name] = times(t, 1, func(int) error {
			purged, err := o.store.Purge(t.Context(), outboxstore.PurgePolicy{Forwarded: retention, Chunk: purgeChunk})
			if err == nil && purged != purgeChunk {
				err = fmt.Errorf("%d rows were purged, not %d", purged, purgeChunk)
			}
			return err
		})

		// Restore the number of pending rows for the next round.
		completed, err := o.store.Complete(t.Context(), leases, true)
		require.NoError(t, err)
		require.Len(t, leases, completed)

		o.exec(t, `
			INSERT INTO outbox_messages (topic, message_id, payload, metadata, due_at)
			SELECT 'topic', gen_random_uuid()::text, $1, '{}', now() FROM generate_series(1, greatest(0, $2::int)) AS i`, payload, len(leases)-n)
		return f
	}
}
