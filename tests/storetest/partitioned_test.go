package storetest_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// partitioning replaces the library's tables with partitioned ones, as users do for large tables. Rows in different
// partitions can then have the same ctid. The outbox's idempotency keys become unique only within a topic.
const partitioning = `
DO $$
DECLARE t record; part int;
BEGIN
    FOR t IN SELECT * FROM (VALUES
        ('inbox_messages', 'consumer', 'consumer, message_id', NULL),
        ('inbox_failures', 'consumer', 'consumer, message_id', NULL),
        ('inbox_stored', 'consumer', 'consumer, seq', 'seq'),
        ('outbox_messages', 'topic', 'topic, seq', 'seq')) AS v(name, split, identity, numbered)
    LOOP
        EXECUTE format('ALTER TABLE %1$I RENAME TO %1$s_plain', t.name);
        EXECUTE format('CREATE TABLE %1$I (LIKE %1$s_plain INCLUDING DEFAULTS INCLUDING CONSTRAINTS) PARTITION BY HASH (%2$s)', t.name, t.split);
        EXECUTE format('DROP TABLE %s_plain', t.name);
        EXECUTE format('ALTER TABLE %I ADD PRIMARY KEY (%s)', t.name, t.identity);
        FOR part IN 0..2 LOOP
            EXECUTE format('CREATE TABLE %1$s_%2$s PARTITION OF %1$I FOR VALUES WITH (MODULUS 3, REMAINDER %2$s)', t.name, part);
        END LOOP;
        IF t.numbered IS NOT NULL THEN
            EXECUTE format('CREATE SEQUENCE %1$s_seq_seq OWNED BY %1$I.seq', t.name);
            EXECUTE format('ALTER TABLE %1$I ALTER seq SET DEFAULT nextval(%2$L)', t.name, t.name || '_seq_seq');
        END IF;
    END LOOP;
END $$;
CREATE UNIQUE INDEX ON inbox_messages (consumer, tenant_id, idempotency_key) WHERE idempotency_key IS NOT NULL;
CREATE UNIQUE INDEX ON inbox_stored (consumer, message_id);
CREATE UNIQUE INDEX ON outbox_messages (topic, message_id);
CREATE UNIQUE INDEX ON outbox_messages (topic, tenant_id, idempotency_key) WHERE idempotency_key IS NOT NULL;
`

// A18, B7, C11: purging, replaying or discarding a row does not affect rows with the same ctid in other partitions.
// Each case targets the even-numbered rows.
func TestA18_B7_C11_PartitionedTables(t *testing.T) {
	const (
		rows = 600
		day  = 24 * time.Hour
	)

	tables, err := migrate.Print(dialect.Postgres)
	require.NoError(t, err)

	db, err := sqlx.Open("pgx", servicetest.PostgresDSN(t))
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()

	_, err = db.Exec(tables + partitioning)
	require.NoError(t, err)

	work := uow.New(uow.SQLX(db), dialect.Postgres)
	in := inboxstore.New(work)
	out := outboxstore.New(work)
	keep := inboxstore.Retention{Processed: day, Stored: day, Dead: day}
	purge := func(ctx context.Context) (int64, error) { return in.Purge(ctx, keep, rows) }
	changed := func(n outboxstore.Changed, err error) (int64, error) { return int64(n.Changed), err }

	const meant = `n % 2 = 0`
	const age = `now() - CASE WHEN ` + meant + ` THEN interval '30 days' ELSE interval '0' END`
	for name, c := range map[string]struct {
		table, columns, values string
		change                 func(context.Context) (int64, error)
		changed                string // SQL condition for changed rows; empty if they are deleted
	}{
		"processed": {
			table:   "inbox_messages",
			columns: "consumer, message_id, recorded_at",
			values:  "'c' || n % 26, n, " + age,
			change:  purge,
		},
		"failures": {
			table:   "inbox_failures",
			columns: "consumer, message_id, topic, attempts, last_error, last_failed_at",
			values:  "'c' || n % 26, n, 't', 1, 'e', " + age,
			change:  purge,
		},
		"handled": {
			table:   "inbox_stored",
			columns: "consumer, message_id, topic, payload, metadata, state, finished_at",
			values:  "'c' || n % 26, n, 't', '', '{}', 'processed', " + age,
			change:  purge,
		},
		"dead": {
			table:   "inbox_stored",
			columns: "consumer, message_id, topic, payload, metadata, state, finished_at, last_error",
			values:  "'c' || n % 26, n, 't', '', '{}', 'dead', " + age + ", 'e'",
			change:  purge,
		},
		"replayed": {
			table:   "inbox_stored",
			columns: "consumer, message_id, topic, payload, metadata, state, finished_at, last_error",
			values:  "'c' || n % 26, n, CASE WHEN " + meant + " THEN 'meant' ELSE 't' END, '', '{}', 'dead', now(), 'e'",
			change: func(ctx context.Context) (int64, error) {
				return changed(in.ReplayAllDead(ctx, inboxstore.DeadFilter{Topic: "meant", Limit: rows}))
			},
			changed: "state = 'accepted'",
		},
		"forwarded": {
			table:   "outbox_messages",
			columns: "topic, message_id, payload, metadata, due_at, state, finished_at",
			values:  "'t' || n % 26, n, '', '{}', now(), 'forwarded', " + age,
			change: func(ctx context.Context) (int64, error) {
				return out.Purge(ctx, outboxstore.PurgePolicy{Forwarded: day, Chunk: rows})
			},
		},
		"requeued": {
			table:   "outbox_messages",
			columns: "topic, message_id, tenant_id, payload, metadata, due_at, state, finished_at, last_error",
			values: "'t' || n % 26, n, CASE WHEN " + meant + " THEN 'meant' ELSE '' END, " +
				"'', '{}', now(), 'dead', now(), 'e'",
			change: func(ctx context.Context) (int64, error) {
				return changed(out.RequeueAll(ctx, outboxstore.Filter{
					State:  outboxstore.Dead,
					Tenant: "meant",
					Limit:  rows,
				}))
			},
			changed: "state = 'pending'",
		},
		"discarded": {
			table:   "outbox_messages",
			columns: "topic, message_id, tenant_id, payload, metadata, due_at, state, finished_at, last_error",
			values: "'t' || n % 26, n, CASE WHEN " + meant + " THEN 'meant' ELSE '' END, " +
				"'', '{}', now(), 'dead', now(), 'e'",
			change: func(ctx context.Context) (int64, error) {
				return changed(out.DiscardAll(ctx, outboxstore.Filter{
					State:  outboxstore.Dead,
					Tenant: "meant",
					Limit:  rows,
				}))
			},
		},
		// An accepted message replaces a row whose lease has expired. The other messages are duplicates.
		"expired": {
			table:   "inbox_messages",
			columns: "consumer, message_id, state, receipt, lease_until",
			values: "'c', n, CASE WHEN " + meant + " THEN 'l' ELSE 'p' END::\"char\", " +
				"CASE WHEN " + meant + " THEN 'r' END, now() - interval '1 hour'",
			change: func(ctx context.Context) (accepted int64, err error) {
				var all []inboxstore.Envelope
				for n := range rows {
					all = append(all, inboxstore.Envelope{
						Consumer: "c",
						Topic:    "t", Message: message.NewMessage(strconv.Itoa(n+1), nil),
					})
				}

				results, err := in.AcceptOwn(ctx, all...)
				for _, r := range results {
					if r.Outcome == inboxstore.Accepted {
						accepted++
					}
				}

				return accepted, err
			},
			changed: "state = 'a'",
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := db.Exec(`TRUNCATE inbox_messages, inbox_failures, inbox_stored, outbox_messages`)
			require.NoError(t, err)
			insert := `INSERT INTO ` + c.table + ` (` + c.columns + `) SELECT ` + c.values
			_, err = db.Exec(insert+` FROM generate_series(1, $1) AS n`, rows)
			require.NoError(t, err)

			n, err := c.change(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, rows/2, n)

			isWrong := meant
			if c.changed != "" {
				isWrong = `(` + meant + `) <> (` + c.changed + `)`
			}

			var wrong int
			remaining := `SELECT *, message_id::int AS n FROM ` + c.table
			require.NoError(t, db.Get(&wrong, `SELECT count(*) FROM (`+remaining+`) AS left_over WHERE `+isWrong))
			require.Zero(t, wrong, "rows that were mistaken for others")
		})
	}
}
