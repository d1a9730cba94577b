//go:build extended

package storetest_test

import (
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A4, A14: startup fails if a change to the table prevents the inbox from detecting duplicates.
func TestA4_A14_ChangesThatTheInboxCannotBear(t *testing.T) {
	const byID = `ALTER TABLE inbox_messages RENAME TO old;
			CREATE TABLE inbox_messages (LIKE old INCLUDING DEFAULTS, PRIMARY KEY (consumer, message_id))
				PARTITION BY HASH (message_id);
			CREATE TABLE part PARTITION OF inbox_messages FOR VALUES WITH (MODULUS 2, REMAINDER 0)`

	for name, c := range map[string]struct{ change, wantError string }{
		"none":                    {},
		"partitioned by consumer": {change: partitioning},
		"partitioned by tenant": {
			change: `ALTER TABLE inbox_messages RENAME TO old;
				CREATE TABLE inbox_messages (LIKE old INCLUDING DEFAULTS, PRIMARY KEY (tenant_id, consumer, message_id))
					PARTITION BY LIST (tenant_id)`,
		},
		"an index of another name": {
			change: `ALTER TABLE inbox_messages DROP CONSTRAINT inbox_messages_pkey;
				CREATE UNIQUE INDEX mine ON inbox_messages (message_id, consumer) INCLUDE (state)`,
		},
		"a trigger that lets rows pass": {
			change: `CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
				CREATE TRIGGER pass BEFORE INSERT ON inbox_messages FOR EACH ROW EXECUTE FUNCTION pass()`,
		},
		"an archive that inherits, and a trigger that lets rows pass": {
			change: `CREATE TABLE archive () INHERITS (inbox_messages);
				CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
				CREATE TRIGGER pass BEFORE INSERT ON inbox_messages FOR EACH ROW EXECUTE FUNCTION pass()`,
		},
		"an archive that inherits, and a trigger that has let a row pass": {
			change: `CREATE TABLE archive () INHERITS (inbox_messages);
				CREATE FUNCTION skip() RETURNS trigger LANGUAGE plpgsql
					AS 'BEGIN IF NEW.consumer = ''test'' THEN RETURN NULL; END IF; RETURN NEW; END';
				CREATE TRIGGER skip BEFORE INSERT ON inbox_messages FOR EACH ROW EXECUTE FUNCTION skip();
				INSERT INTO inbox_messages (consumer, message_id, state) VALUES ('billing', 'one', 'p')`,
		},
		"partitioned by time": {
			change: `ALTER TABLE inbox_messages RENAME TO old;
				CREATE TABLE inbox_messages
					(LIKE old INCLUDING DEFAULTS, PRIMARY KEY (consumer, message_id, recorded_at))
					PARTITION BY RANGE (recorded_at)`,
			wantError: "partition it by consumer",
		},
		"partitioned by ID": {change: byID},
		"partitioned by ID, with keys that are unique in each partition": {
			change: byID + `;
				CREATE UNIQUE INDEX ON part (consumer, tenant_id, idempotency_key) WHERE idempotency_key IS NOT NULL`,
			wantError: "cannot make idempotency keys unique",
		},
		"no unique index": {
			change:    `ALTER TABLE inbox_messages DROP CONSTRAINT inbox_messages_pkey`,
			wantError: "no unique index",
		},
		"partitioned by inheritance": {
			change: `CREATE TABLE part () INHERITS (inbox_messages);
				CREATE FUNCTION divert() RETURNS trigger LANGUAGE plpgsql
					AS 'BEGIN INSERT INTO part VALUES (NEW.*); RETURN NULL; END';
				CREATE TRIGGER divert BEFORE INSERT ON inbox_messages FOR EACH ROW EXECUTE FUNCTION divert()`,
			wantError: "use PARTITION BY",
		},
	} {
		t.Run(name, func(t *testing.T) {
			tables, err := migrate.Print(dialect.Postgres)
			require.NoError(t, err)
			db, err := sqlx.Open("pgx", servicetest.PostgresDSN(t))
			require.NoError(t, err)
			defer func() { require.NoError(t, db.Close()) }()

			_, err = db.Exec(tables + c.change)
			require.NoError(t, err)
			require.NoError(t, migrate.BuildIndexes(t.Context(), db.DB, dialect.Postgres), "a replaced table lacks the required indexes")

			err = inboxstore.New(uow.New(uow.SQLX(db), dialect.Postgres)).Check(t.Context())
			if c.wantError == "" {
				require.NoError(t, err)
				return
			}

			require.ErrorContains(t, err, "inbox_messages")
			require.ErrorContains(t, err, c.wantError)
		})
	}
}
