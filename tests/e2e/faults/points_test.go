//go:build extended

package faults

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// points are the steps at which a fault is injected: from delivery to ack, and from the outbox to the broker.
var (
	points = append([]string{
		"before begin", "after begin", "after stage", "after handler", "before commit", "after commit", "before ack", "after ack",
	}, forwarderPoints...)
	forwarderPoints = []string{"before claim", "after claim", "before publish", "after publish", "before complete", "after complete"}
)

// kinds are the types of fault: the process is killed, the step fails or panics, or the router's context is canceled.
var kinds = []string{"crash", "error", "panic", "context end"}

// meaningless lists the impossible combinations. No library code that could fail runs after an ack.
var meaningless = map[string]bool{"after ack, error": true, "after ack, panic": true}

// A3, A5, A8, C5, D1: after any fault at any step and a restart, the message has exactly one effect and an
// inbox row, and its reply is published. The reply may be duplicated only by a fault between publishing it
// and recording that in the outbox.
func TestA3_A5_A8_C5_EveryStepFailsInEveryWay(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T) pointDatabase{"SQLite": sqliteDatabase, "Postgres": postgresDatabase} {
		t.Run(name, func(t *testing.T) {
			for _, point := range points {
				for _, kind := range kinds {
					// Only a crash can leave a different state on SQLite than on Postgres.
					if meaningless[point+", "+kind] || (name == "SQLite" && kind != "crash" && os.Getenv("WATERMILL_INBOX_FULL") == "") {
						continue
					}

					t.Run(point+", "+kind, func(t *testing.T) {
						t.Parallel()
						db := prepare(t)
						require.Empty(t, db.try(t, point, kind, "none"))
					})
				}
			}
		})
	}
}

// B6, A21: the same guarantees hold at each step of storing a failed message and retrying it, and when the message
// shares its transaction with others.
func TestB6_EveryStepOfSteppingAsideFails(t *testing.T) { everyStepFails(t, "waits for its next try") }
func TestA3_A21_EveryStepOfASharedTransactionFails(t *testing.T) {
	everyStepFails(t, "shares transactions")
}

func everyStepFails(t *testing.T, variant string) {
	for _, point := range []string{"before begin", "after begin", "after stage", "before commit", "after commit", "after handler", "before ack", "after ack"} {
		for _, kind := range []string{"crash", "error"} {
			if meaningless[point+", "+kind] || (kind != "crash" && os.Getenv("WATERMILL_INBOX_FULL") == "") {
				continue
			}

			t.Run(point+", "+kind, func(t *testing.T) {
				t.Parallel()
				db := postgresDatabase(t)
				require.Empty(t, db.try(t, point, kind, variant))
			})
		}
	}
}

var databases = &harness.Pool{PostgresDriver: "postgres", Connections: 1, Setup: []string{
	`CREATE TABLE effects (id varchar(100) NOT NULL)`,
	`CREATE TABLE published (id varchar(100) NOT NULL)`,
}}

// pointDatabase is an empty, migrated database that a process is pointed at.
type pointDatabase struct {
	*harness.Database
	past string // SQL for the end of an expired lease
}

func sqliteDatabase(t *testing.T) pointDatabase {
	return pointDatabase{databases.Borrow(t, "sqlite"), "0"}
}

func postgresDatabase(t *testing.T) pointDatabase {
	testutil.Extended(t) // make test crashes at each step on SQLite
	return pointDatabase{databases.Borrow(t, "postgres"), "now()"}
}

func (db pointDatabase) expireLeases(t *testing.T) {
	t.Helper()
	for _, table := range []string{"outbox_messages", "inbox_stored"} {
		_, err := db.ExecContext(t.Context(), `UPDATE `+table+` SET lease_until = `+db.past+` WHERE state = 'leased'`)
		require.NoError(t, err)
	}
}

// try runs a process with the fault, restarts it if it did not finish, and returns the violated guarantees.
func (db pointDatabase) try(t *testing.T, point, kind, variant string) []string {
	t.Helper()

	out := db.process(t, point, kind, variant)
	require.Contains(t, out, "fired", "the step was not reached")

	if !strings.Contains(out, "drained") {
		if kind == "crash" || kind == "panic" {
			db.expireLeases(t) // the dead process may have held leases
		}
		require.Contains(t, db.process(t, "none", "none", variant), "drained")
	}

	return db.violations(t, point, kind)
}

// process runs pointProcess in a child process until it exits or crashes, and returns its output.
func (db pointDatabase) process(t *testing.T, point, kind, variant string) string {
	t.Helper()

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), pointVariable+"="+point, kindVariable+"="+kind, variantVariable+"="+variant, driverVariable+"="+db.Engine, dsnVariable+"="+db.DSN)
	var out bytes.Buffer
	cmd.Stdout = &out
	cmd.Stderr = &out
	err := cmd.Run()
	require.NoError(t, ctx.Err(), "the process hangs: %s", &out)

	if kind == "crash" {
		require.ErrorContains(t, err, "killed", "%s", &out)
	}

	return out.String()
}

// violations checks the final state of the database and returns the violated guarantees.
func (db pointDatabase) violations(t *testing.T, point, kind string) (broken []string) {
	t.Helper()

	count := func(query string) (n int) {
		require.NoError(t, db.QueryRowContext(t.Context(), query).Scan(&n))
		return n
	}

	check := func(violated bool, name string) {
		if violated {
			broken = append(broken, name)
		}
	}

	effects := count(`SELECT count(*) FROM effects`)
	check(effects == 0, "effect lost")
	check(effects > 1, "effect doubled")
	check(count(`SELECT count(*) FROM inbox_messages WHERE message_id = 'm' AND state = 'p'`) != 1, "no inbox row")
	check(count(`SELECT count(*) FROM outbox_messages WHERE state NOT IN ('forwarded', 'canceled')`) > 0, "outbox row left")
	published := count(`SELECT count(*) FROM published`)
	check(published == 0, "answer lost")

	// A failure between publishing and completing a row causes a duplicate. A graceful shutdown must not, because the
	// forwarder finishes its current rows.
	between := point == "after publish" || point == "before complete"
	check(published > 2 || (published > 1 && (!between || kind == "context end")), "answer published again")
	return broken
}
