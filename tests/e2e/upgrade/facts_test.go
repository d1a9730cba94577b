//go:build extended

package upgrade

import (
	"database/sql"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
)

const dumpDir = root + "/tests/compat/testdata"

// D3: Find, the lists, the pauses and stats give the same facts about the database of every earlier release: before
// the migration, after it, after the way back, and after a second migration. The round trip changes no row.
func TestD3_MigrationKeepsEveryFact(t *testing.T) {
	t.Parallel()

	for _, engine := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()

			empty := newDatabase(t, engine)
			require.NoError(t, migrate.Up(t.Context(), empty.DB, empty.dialect))
			plainSchema := empty.schema()
			require.NoError(t, migrate.Throttle(t.Context(), empty.DB, empty.dialect))
			throttledSchema := empty.schema()

			for _, dump := range dumpsOf(t, engine) {
				t.Run(dump, func(t *testing.T) {
					db := restore(t, engine, dump)
					if slices.Contains(db.tables(), "inbox_stored_throttles") {
						testRoundTrip(t, db, throttledSchema)
					} else {
						testRoundTrip(t, db, plainSchema)
					}
				})
			}
		})
	}
}

func testRoundTrip(t *testing.T, db *database, newSchema []string) {
	old := oldRelease.start(t, db)
	current := newRelease.start(t, db)

	old.do("cli", "migrate", "up")
	oldSchema := db.schema()
	facts := readFacts(t, oldRelease, db)

	current.do("cli", "migrate", "up")
	contents := db.contents()
	assertSameLines(t, newSchema, db.schema(), "the schema after up")
	newFacts := readFacts(t, newRelease, db)
	assertSameLines(t, facts, withoutCompensation(newFacts), "the facts after up")

	current.do("cli", "migrate", "down", "--to", fmt.Sprint(oldMigration), "--yes")
	assertSameLines(t, oldSchema, db.schema(), "the schema after down")
	assertSameLines(t, facts, readFacts(t, oldRelease, db), "the facts after down")

	current.do("cli", "migrate", "up")
	assertSameLines(t, contents, db.contents(), "the rows after down and up")
	assertSameLines(t, newSchema, db.schema(), "the schema after down and up")
	assertSameLines(t, newFacts, readFacts(t, newRelease, db), "the facts after down and up")
}

// withoutCompensation omits whether a dead letter was compensated, which the old release did not report.
func withoutCompensation(facts []string) []string {
	return slices.DeleteFunc(slices.Clone(facts), func(fact string) bool {
		return strings.HasSuffix(strings.ToLower(fact), "/compensated = true")
	})
}

// dumpsOf returns the engine's dumps of schema version 1, relative to dumpDir. Unless WATERMILL_INBOX_FULL is set, it
// returns only those of the last release on the two servers, where a round trip is slow.
func dumpsOf(t *testing.T, engine string) (dumps []string) {
	dir := oldCommit
	if engine == "sqlite" || os.Getenv("WATERMILL_INBOX_FULL") != "" {
		dir = "."
	}

	files := os.DirFS(dumpDir)
	err := fs.WalkDir(files, dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !strings.HasSuffix(path, engine+".sql") {
			return nil
		}

		text, err := fs.ReadFile(files, path)
		if err != nil {
			return err
		}
		if !strings.Contains(string(text), "lease_token") {
			dumps = append(dumps, path)
		}
		return nil
	})

	require.NoError(t, err)
	require.NotEmpty(t, dumps)
	return dumps
}

// restore loads a dump, and moves its times so that no message changes its state while the test runs.
func restore(t *testing.T, engine, dump string) *database {
	db := newDatabase(t, engine)

	loader := db.DB
	if db.dialect.Name == dialect.MySQL.Name {
		var err error
		loader, err = sql.Open("mysql", db.dsn+"?multiStatements=true")
		require.NoError(t, err)
		defer loader.Close()
	}

	const age = 10 * time.Minute
	backlog.RestoreWithAge(t, loader, db.dialect, filepath.Join(dumpDir, dump), age)

	// Whatever was due within 30 seconds of the dump is long overdue. Everything else is not due for a day.
	limit := "(SELECT max(recorded_at) FROM inbox_messages) + " + db.interval(30*time.Second)
	day := db.interval(24 * time.Hour)
	for _, table := range []string{"inbox_stored", "outbox_messages"} {
		for _, column := range []string{"due_at", "lease_until"} {
			db.exec(fmt.Sprintf("UPDATE %s SET %s = %[2]s + %s WHERE %[2]s > %[4]s AND finished_at IS NULL", table, column, day, limit))
		}
	}

	return db
}

var listedStates = map[string][]string{
	"inbox":  {"any", "pending", "blocked", "paused", "scheduled", "running", "retrying", "dead", "processed", "canceled", "edited"},
	"outbox": {"any", "pending", "blocked", "paused", "scheduled", "running", "retrying", "dead", "published", "canceled", "edited"},
}

// readFacts returns a line for each value that the release's stores and CLI report.
func readFacts(t *testing.T, r release, db *database) []string {
	p := r.start(t, db)
	defer p.exit()

	var results map[string]any
	require.NoError(t, p.query(&results, "facts"))

	results["stats"] = p.cli("stats")
	for box, states := range listedStates {
		for _, state := range states {
			results[box+" list "+state] = p.cli(box, "list", "--state", state, "--limit", "1000")
		}
	}

	reduceSecondRows(results["inbox list any"])
	return flatten("", results)
}

// reduceSecondRows leaves only the number and ID of each further row that a message has in list. The current release
// gives such a row the state that Find reports for its message, whereas the old release showed the row's own. The
// results of Find and the lists of single states are compared in full.
func reduceSecondRows(list any) {
	rows, _ := list.(map[string]any)["messages"].([]any)

	seen := map[[2]any]bool{}
	for i, row := range rows {
		fields := row.(map[string]any)
		message := [2]any{fields["consumer"], fields["message_id"]}
		if seen[message] {
			rows[i] = map[string]any{"seq": fields["seq"], "message_id": fields["message_id"]}
		}
		seen[message] = true
	}
}

// unstableFields depend on the current time, or are wording.
var unstableFields = []string{"Now", "OldestAge", "Stalled", "oldest_age_seconds", "sentence"}

// wording matches everything but the counts in a line of the summary.
var wording = regexp.MustCompile(`(up to|last heartbeat) .*|\D+`)

// flatten returns a line with the path of each value in a decoded JSON document.
func flatten(path string, value any) (lines []string) {
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			if !slices.Contains(unstableFields, name) {
				lines = append(lines, flatten(path+"/"+name, field)...)
			}
		}
	case []any:
		for i, element := range value {
			lines = append(lines, flatten(fmt.Sprint(path, "/", i), element)...)
		}
	case nil: // like an empty list; an empty payload is a string
	default:
		text := fmt.Sprintf("%#v", value)
		if strings.HasPrefix(path, "/stats/summary/") && strings.HasSuffix(path, "/text") {
			text = wording.ReplaceAllString(text, " ")
		}
		lines = append(lines, path+" = "+text)
	}

	return lines
}
