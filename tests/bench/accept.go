package main

import (
	"context"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
)

// acceptCases compare the rate at which concurrent producers store single messages, as a webhook endpoint does.
func acceptCases() []benchmark {
	compare := func(tables string, rows int) benchmark {
		what := "Accept with 16 producers, " + tables
		return benchmark{
			name: "N8 " + what,
			lines: []line{
				{"N8", what + " / River's insert", "msg/s", "ours", "river", atLeast(0.8)},
				{"N8", "hand-written SQL with 16 producers, " + tables + " / River's insert", "msg/s", "sql", "river", target{}},
			},
			open: func(t *T) []side { return acceptSides(t, rows) },
		}
	}

	return []benchmark{compare("new tables", 0), compare("beside a million rows", 1_000_000)}
}

// insertAccepted is the least that Accept must do: deduplicate the ID, and store the message if it is new.
const insertAccepted = `WITH fresh AS (
	INSERT INTO inbox_messages (consumer, message_id, state) VALUES ($1, $2, 'a') ON CONFLICT DO NOTHING RETURNING consumer, message_id)
INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata) SELECT consumer, '', message_id, $3, '{}' FROM fresh`

func acceptSides(t *T, rows int) []side {
	db := newRiverDatabase(t)
	if rows > 0 {
		fillFinished(t, db, t.size(rows))
	}

	measure := func(name, table string, sender func(context.Context, *pgxpool.Pool) (func(...string) error, error)) side {
		pool := newPool(t, db.dsn, connections)
		send, err := sender(t.Context(), pool)
		require.NoError(t, err)

		return func(t *T) figures {
			defer pool.Reset() // each round starts without cached plans, and the sides do not add up their connections
			if rows == 0 {
				db.empty(t)
			}

			count := `SELECT count(*) FROM ` + table
			n := t.size(16_000)
			before := db.count(t, count)
			took := parallel(t, workers, n, func(context.Context, int) error { return send(watermill.NewULID()) })
			require.Equal(t, before+n, db.count(t, count), "stored messages")

			return figures{name: rate(n, took)}
		}
	}

	const accepted = `inbox_stored WHERE state = 'accepted'`
	return []side{
		measure("ours", accepted, singleInbox.sender),
		measure("river", `river_job WHERE state = 'available'`, tunedRiver.sender),
		measure("sql", accepted, func(ctx context.Context, pool *pgxpool.Pool) (func(...string) error, error) {
			return func(ids ...string) error {
				_, err := pool.Exec(ctx, insertAccepted, consumer, ids[0], payload)
				return err
			}, nil
		}),
	}
}

// fillFinished adds n processed messages and n completed River jobs. Their IDs sort before those of new messages.
func fillFinished(t *T, db database, n int) {
	const numbers = ` FROM generate_series(1, $1::int) AS n`
	db.exec(t, `INSERT INTO inbox_messages (consumer, message_id) SELECT $2, lpad(n::text, 26, '0')`+numbers, n, consumer)
	db.exec(t, `INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, finished_at)
		SELECT $2, '', lpad(n::text, 26, '0'), $3, '{}', 'processed', now()`+numbers, n, consumer, payload)
	db.exec(t, `INSERT INTO river_job (kind, args, max_attempts, state, finalized_at)
		SELECT $2, jsonb_build_object('id', lpad(n::text, 26, '0'), 'payload', $3::jsonb), 25, 'completed', now()`+numbers, n, consumer, string(payload))
	db.exec(t, `VACUUM ANALYZE inbox_messages, inbox_stored, river_job`)
}
