//go:build extended

package versiontwo_test

import (
	"context"
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

var (
	sqlComment = regexp.MustCompile(`(?m)^--.*\n`)

	// sessionOnly matches the statements that leave nothing behind when their connection closes.
	sessionOnly = regexp.MustCompile(`^(SET|PREPARE|DEALLOCATE) `)
)

// sections returns the statements of migration 11 for MySQL or SQLite.
func sections(db *database) (up, down []string) {
	files, err := migrate.FS(db.dialect)
	require.NoError(db.t, err)
	text, err := fs.ReadFile(files, "00011_schema_version_two.sql")
	require.NoError(db.t, err)

	upText, downText, _ := strings.Cut(string(text), "-- +goose Down\n")
	return splitStatements(upText), splitStatements(downText)
}

func splitStatements(section string) []string {
	statements := strings.Split(strings.TrimSpace(sqlComment.ReplaceAllString(section, "")), ";\n")
	for i := range statements {
		statements[i] = strings.TrimSpace(statements[i])
	}
	return statements
}

// runAndDisconnect runs statements on a new connection, and closes it without a commit.
func runAndDisconnect(db *database, statements []string) {
	tool := connect(db.t, db.dialect, db.driver, db.dsn+"?autocommit=0&sql_safe_updates=1")
	tool.SetMaxOpenConns(1)

	for _, statement := range statements {
		_, err := tool.Exec(statement)
		require.NoError(db.t, err, statement)
	}

	require.NoError(db.t, tool.Close())
}

func TestMySQLResumesAfterEachStatement(t *testing.T) {
	for _, section := range []string{"up", "down"} {
		for _, remedy := range []string{"rerun", "reversal"} {
			t.Run(section+" and its "+remedy, func(t *testing.T) {
				t.Parallel()
				db := newMySQL(t)
				db.createVersionOne()

				start, end := db.contents(), db.contents()
				require.NoError(t, db.up())
				statements, down := sections(db)
				forward := db.up
				backward := db.back

				if section == "up" {
					end = db.contents()
					require.NoError(t, db.back())
				} else {
					start = db.contents()
					statements = down
					forward = db.back
					backward = db.up
				}

				for i, statement := range statements {
					if sessionOnly.MatchString(statement) {
						continue
					}
					runAndDisconnect(db, statements[:i+1])

					// A version on which a release starts must describe the tables.
					if version := db.rows(`SELECT version FROM inbox_schema`); version[0] != "version=0" {
						require.Contains(t, []any{start, end}, db.contents(), "after statement %d", i+1)
					}

					if remedy == "rerun" {
						require.NoError(t, forward(), "after statement %d", i+1)
						require.Equal(t, end, db.contents(), "after statement %d", i+1)
					}

					require.NoError(t, backward(), "after statement %d", i+1)
					require.Equal(t, start, db.contents(), "after statement %d", i+1)
				}
			})
		}
	}
}

func TestAnotherToolCanRepeatMySQLSections(t *testing.T) {
	db := newMySQL(t)
	db.createVersionOne()
	before := db.contents()
	up, down := sections(db)

	for _, statements := range [][]string{up, up, down, down} {
		runAndDisconnect(db, statements)
	}

	require.Equal(t, before, db.contents())
}

func TestInterruptedUpIsCompletedByARerun(t *testing.T) {
	onEachDatabase(t, func(t *testing.T, db *database) {
		db.createVersionOne()
		one := db.contents()

		step := `UPDATE inbox_schema_pauses`
		if db.dialect.Name == dialect.Postgres.Name {
			step = `CREATE INDEX inbox_stored_lapsed`
		}

		ctx, cancel := context.WithCancel(t.Context())
		interrupt := onStep(db.dialect.Rewrite(step), cancel)
		require.Error(t, migrate.UpWithProgress(ctx, db.DB, db.dialect, interrupt))

		require.NoError(t, db.up())
		db.requireVersion(2)

		require.NoError(t, db.back())
		require.Equal(t, one, db.contents())
	})
}
