//go:build extended

package versiontwo_test

import (
	"io/fs"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// runDespiteErrors runs statements on one connection, like a client that continues after an error.
func runDespiteErrors(db *database, statements []string) {
	tool := connect(db.t, db.dialect, db.driver, db.dsn)
	tool.SetMaxOpenConns(1)

	for _, statement := range statements {
		_, _ = tool.Exec(statement)
	}

	require.NoError(db.t, tool.Close())
}

// convertsRows matches a statement that copies facts, or that the copy depends on.
var convertsRows = regexp.MustCompile(`(?m)^\s*(UPDATE|INSERT (IGNORE )?INTO) .(inbox_stored|outbox_messages|inbox_schema_(pause|ro|rep))|` +
	`^UPDATE sqlite_schema|^ +ALTER TABLE`)

func TestFailedStatementLosesNoFact(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *database{"sqlite": newSQLite, "mysql": newMySQL} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := open(t)
			db.createVersionOne()
			one := db.contents()
			require.NoError(t, db.up())
			two := db.contents()
			up, down := sections(db)

			failEach := func(statements []string, reset, complete func() error, want map[string][]string) {
				for i, statement := range statements {
					if !convertsRows.MatchString(statement) {
						continue
					}
					require.NoError(t, reset())

					failing := slices.Clone(statements)
					failing[i] = `SET @watermill_step = 'fails'`
					runDespiteErrors(db, failing)

					require.NoError(t, complete(), statement)
					require.Equal(t, want, db.contents(), statement)
				}
			}

			failEach(up, db.back, db.up, two)
			failEach(down, db.up, db.back, one)
		})
	}
}

func TestViewOnPostgresIsNamedAndLosesNoFact(t *testing.T) {
	db := newPostgres(t)
	db.createVersionOne()
	one := db.contents()

	db.exec(`CREATE VIEW cancellations AS SELECT * FROM inbox_stored_marks`)
	require.ErrorContains(t, db.up(), "view cancellations depends on table inbox_stored_marks; drop each such object, and recreate it afterward")

	files, err := migrate.FS(db.dialect)
	require.NoError(t, err)
	text, err := fs.ReadFile(files, "00011_schema_version_two.sql")
	require.NoError(t, err)
	up, _, _ := strings.Cut(string(text), "-- +goose Down")
	runDespiteErrors(db, regexp.MustCompile(`(?ms)^DO .*?^END \$\w*\$;|^[A-Z].*?;`).FindAllString(up, -1))
	require.Equal(t, one, db.contents())

	db.exec(`DROP VIEW cancellations`)
	require.NoError(t, db.up())

	db.exec(`CREATE VIEW everything AS SELECT * FROM outbox_messages`)
	require.ErrorContains(t, db.back(), "view everything depends on")
}

func TestForcedRowSecurityIsRetained(t *testing.T) {
	const forced = `SELECT relname FROM pg_class WHERE relforcerowsecurity`

	admin := newPostgres(t)
	var role string
	require.NoError(t, admin.QueryRow(`SELECT 'owner_' || oid FROM pg_database WHERE datname = current_database()`).Scan(&role))
	admin.exec(`CREATE ROLE `+role, `GRANT ALL ON SCHEMA public TO `+role)
	t.Cleanup(func() { admin.exec(`DROP OWNED BY `+role, `DROP ROLE `+role) })

	db := connect(t, admin.dialect, admin.driver, admin.dsn+"&role="+role)
	db.createVersionOne()
	one := admin.contents()
	for table, policy := range map[string]string{
		"inbox_schema": "true", "inbox_schema_history": "true", "inbox_schema_routers": "true", "inbox_stored_marks": "true",
		"inbox_stored": "true", "outbox_messages": "false",
	} {
		db.exec(`ALTER TABLE `+table+` ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`, `CREATE POLICY p ON `+table+` USING (`+policy+`)`)
	}

	require.NoError(t, db.up())
	require.Len(t, db.rows(forced), 5)
	require.Len(t, admin.rows(`SELECT seq FROM outbox_messages WHERE state = 'canceled'`), 1)

	require.NoError(t, db.back())
	require.Len(t, db.rows(forced), 5)
	require.Equal(t, one, admin.contents())

	require.NoError(t, db.up())
	require.NoError(t, migrate.Down(t.Context(), db.DB, db.dialect))
}

func TestProcessThatStartsBeforeVersionZeroIsNamed(t *testing.T) {
	db := newMySQL(t)
	db.createVersionOne()
	requireRejected := func(run func(progress func(string)) error) {
		before := db.contents()

		err := run(onStep(db.dialect.Rewrite("UPDATE inbox_schema"), func() { db.writeHeartbeat(0) }))
		require.ErrorContains(t, err, `"orders" on host "web-1"`)

		db.exec(`DELETE FROM inbox_schema_routers WHERE id = 'live'`)
		require.Equal(t, before, db.contents())
	}

	requireRejected(func(progress func(string)) error {
		return migrate.UpWithProgress(t.Context(), db.DB, db.dialect, progress)
	})
	require.NoError(t, db.up())
	requireRejected(func(progress func(string)) error {
		return migrate.BackToWithProgress(t.Context(), db.DB, db.dialect, lastOfVersionOne, progress)
	})
}

// withNames returns a view of db with other table names.
func (db *database) withNames(names dialect.Names) *database {
	other := *db
	other.dialect = db.dialect.WithNames(names)
	return &other
}

func TestSecondOutboxUnderOneVersionTable(t *testing.T) {
	const canceled = `SELECT message_id FROM outbox_messages WHERE state = 'canceled'`

	onEachDatabase(t, func(t *testing.T, db *database) {
		db.createVersionOne()
		db.withNames(otherNames).createVersionOne()
		second := db.withNames(dialect.Names{Outbox: otherNames.Outbox})

		require.NoError(t, db.up())
		require.ErrorContains(t, second.up(), "has left order at schema version 1")

		// These are the steps that the error gives.
		names := dialect.Names{Inbox: "tmp_inbox", Stored: "tmp_stored", Failures: "tmp_failures", Outbox: "tmp_outbox", Version: "tmp_version"}
		require.NoError(t, db.withNames(names).up())
		require.NoError(t, db.withNames(names).back())
		names.Outbox = otherNames.Outbox
		require.NoError(t, db.withNames(names).up())

		require.NoError(t, second.up())
		require.Equal(t, []string{"message_id=canceled"}, second.rows(canceled))
	})
}

func TestSharedOutboxIsConvertedOnce(t *testing.T) {
	for name, open := range map[string]func(*testing.T) *database{"sqlite": newSQLite, "postgres": newPostgres} {
		t.Run(name, func(t *testing.T) {
			db := open(t)
			db.createVersionOne()
			db.withNames(otherNames).createVersionOne()
			sharing := otherNames
			sharing.Outbox = ""
			second := db.withNames(sharing)

			require.NoError(t, db.up())
			require.ErrorContains(t, second.up(), "has already converted outbox_messages")

			// This is the step that the error gives.
			require.NoError(t, db.withNames(otherNames).up())

			require.NoError(t, second.up())
			second.requireVersion(2)
		})
	}
}

func TestSharedInboxOnMySQL(t *testing.T) {
	db := newMySQL(t)
	db.createVersionOne()
	db.withNames(otherNames).createVersionOne()
	second := db.withNames(dialect.Names{Outbox: otherNames.Outbox, Version: otherNames.Version})
	one := second.contents()

	require.NoError(t, db.up())
	require.NoError(t, second.up())
	second.requireVersion(2)

	require.NoError(t, second.back())
	require.NoError(t, db.back())
	require.Equal(t, one, second.contents())
}
