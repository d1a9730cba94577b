//go:build extended

package upgrade

import (
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// D3: a running router of the old release prevents the migration, and keeps working. After it stops, the new release
// finishes its work, and the old one no longer starts.
func TestD3_RunningRouterPreventsTheUpgrade(t *testing.T) {
	onEveryEngine(t, oldRelease, func(t *testing.T, db *database) {
		old := oldRelease.start(t, db)
		old.do("start", "router")
		storeWork(db, old)
		db.awaitHeartbeat()

		err := migrate.Up(t.Context(), db.DB, db.dialect)
		require.ErrorContains(t, err, "shop")
		require.ErrorContains(t, err, hostname(t))
		db.requireSchemaVersion("1")

		old.do("AcceptOwn", "billing", "after the attempt")
		db.awaitEffects("billing: after the attempt")

		// The router leaves its heartbeat behind, so Up must wait for that to expire.
		old.do("stop")
		old.exit()
		require.NoError(t, migrate.Up(t.Context(), db.DB, db.dialect))
		db.requireSchemaVersion("2")

		require.ErrorContains(t, oldRelease.start(t, db).try("start", "router"), "did not start")
		finishWork(db, newRelease.start(t, db), "billing: after the attempt")
	})
}

// D3: so does a forwarder without a router.
func TestD3_RunningForwarderPreventsTheUpgrade(t *testing.T) {
	onEveryEngine(t, oldRelease, func(t *testing.T, db *database) {
		old := oldRelease.start(t, db)
		old.do("start", "forwarder")
		db.awaitHeartbeat()

		err := migrate.Up(t.Context(), db.DB, db.dialect)
		require.ErrorContains(t, err, "forwarder")
		require.ErrorContains(t, err, hostname(t))
		db.requireSchemaVersion("1")

		old.do("AppendOwn", "receipts", "after the attempt")
		db.awaitEffects("receipts: after the attempt")

		old.do("stop")
		old.do("AppendOwn", "receipts", "backlog")
		old.exit()
		db.expireHeartbeats()
		require.NoError(t, migrate.Up(t.Context(), db.DB, db.dialect))

		require.ErrorContains(t, oldRelease.start(t, db).try("start", "forwarder"), "did not start")

		current := newRelease.start(t, db)
		current.do("start", "forwarder")
		db.awaitIdle()
		current.do("stop")
		assertSameLines(t, []string{"receipts: after the attempt", "receipts: backlog"}, db.effects(), "the effects")
	})
}

// D3: a running router of the new release prevents the way back, and keeps working. After it stops, the old release
// finishes its work, and the new one no longer starts.
func TestD3_OldReleaseResumesAfterTheWayBack(t *testing.T) {
	onEveryEngine(t, newRelease, func(t *testing.T, db *database) {
		current := newRelease.start(t, db)
		current.do("start", "router")
		storeWork(db, current)
		db.awaitHeartbeat()

		err := migrate.BackTo(t.Context(), db.DB, db.dialect, oldMigration)
		require.ErrorContains(t, err, "shop")
		db.requireSchemaVersion("2")

		current.do("AcceptOwn", "billing", "after the attempt")
		db.awaitEffects("billing: after the attempt")

		current.do("stop")
		current.exit()
		db.expireHeartbeats()
		require.NoError(t, migrate.BackTo(t.Context(), db.DB, db.dialect, oldMigration))
		db.requireSchemaVersion("1")

		require.ErrorContains(t, newRelease.start(t, db).try("start", "router"), "did not start")
		finishWork(db, oldRelease.start(t, db), "billing: after the attempt")
	})
}

// storeWork makes a running router leave messages in every state.
func storeWork(db *database, p *process) {
	p.do("break")
	p.do("deliver", "billing", "processed")
	p.do("AcceptOwn", "billing", "processed, accepted")
	p.do("AppendOwn", "receipts", "published")
	db.awaitEffects("billing: processed", "billing: processed, accepted", "receipts: published")
	db.awaitIdle()

	p.do("deliver", "billing", "failing")
	p.do("deliver", "billing", "declined")
	p.do("AcceptOwn", "billing", "failing, accepted")
	p.do("AcceptOwn", "billing", "declined, accepted")
	db.awaitRows(4, "inbox_stored WHERE last_error IS NOT NULL AND state IN ('accepted', 'dead')")

	for _, id := range []string{"scheduled", "canceled", "erased"} {
		p.do("schedule", "billing", id)
	}
	p.do("inbox.Cancel", "billing", "canceled")
	p.do("inbox.Erase", "billing", "erased")

	// A router reads the pauses periodically, but always at startup.
	p.do("stop")
	p.do("cli", "inbox", "pause", "shipping", "--yes")
	p.do("cli", "outbox", "pause", "invoices", "--yes")
	p.do("start", "router")

	p.do("deliver", "shipping", "paused")
	p.do("AcceptOwn", "shipping", "paused, accepted")
	for _, id := range []string{"paused", "canceled", "erased"} {
		p.do("AppendOwn", "invoices", id)
	}
	p.do("outbox.Cancel", "invoices", "canceled")
	p.do("outbox.Erase", "invoices", "erased")

	p.do("AppendOwn", "offline", "backlog 1")
	p.do("AppendOwn", "offline", "backlog 2")
}

// finishWork starts a router, and checks that each message of storeWork takes effect once, and only when it may.
func finishWork(db *database, p *process, otherEffects ...string) {
	t := db.t
	want := slices.Concat(otherEffects, []string{
		"billing: processed", "billing: processed, accepted", "receipts: published", "offline: backlog 1", "offline: backlog 2",
	})

	p.do("start", "router")
	db.awaitEffects(want...)
	for _, id := range []string{"processed", "processed, accepted", "canceled", "erased"} {
		p.do("deliver", "billing", id)
	}
	p.do("stop")
	assertSameLines(t, want, db.effects(), "the effects before the operator acts")

	p.do("cli", "inbox", "resume", "shipping", "--yes")
	p.do("cli", "outbox", "resume", "invoices", "--yes")
	p.do("cli", "inbox", "retry", "--all", "--yes")
	p.do("cli", "inbox", "replay", "--all", "--yes")
	p.do("inbox.Reschedule", "billing", "scheduled")

	p.do("start", "router")
	db.awaitIdle()
	for _, id := range []string{"failing", "declined", "scheduled"} {
		p.do("deliver", "billing", id)
	}
	p.do("deliver", "shipping", "paused")
	p.do("stop")

	want = append(want,
		"billing: failing", "billing: failing, accepted", "billing: declined", "billing: declined, accepted", "billing: scheduled",
		"shipping: paused", "shipping: paused, accepted", "invoices: paused")
	assertSameLines(t, want, db.effects(), "the effects")
	assert.Equal(t, []string{"canceled", "canceled"}, statesOf(p, "canceled"))
	assert.Equal(t, []string{"canceled, erased", "canceled, erased"}, statesOf(p, "erased"))
}

// statesOf returns the states in which the CLI finds a message.
func statesOf(p *process, id string) (states []string) {
	for _, element := range p.cli("find", id)["findings"].([]any) {
		finding := element.(map[string]any)

		state := finding["state_name"].(string)
		if finding["erased"] == true {
			state += ", erased"
		}
		states = append(states, state)
	}
	return states
}

// onEveryEngine runs test on databases that the release has created. The tests mostly wait for heartbeats, so they
// all run at once, whatever the value of -parallel.
func onEveryEngine(t *testing.T, r release, test func(*testing.T, *database)) {
	t.Parallel()

	var running sync.WaitGroup
	defer running.Wait()

	for _, engine := range engines {
		running.Go(func() {
			t.Run(engine, func(t *testing.T) {
				db := newDatabase(t, engine)
				db.exec("CREATE TABLE effects (effect text NOT NULL)")

				p := r.start(t, db)
				p.do("cli", "migrate", "up")
				p.exit()

				test(t, db)
			})
		})
	}
}

func hostname(t *testing.T) string {
	name, err := os.Hostname()
	require.NoError(t, err)
	return name
}

func (db *database) requireSchemaVersion(want string) {
	db.t.Helper()
	require.Equal(db.t, []string{want}, db.column("SELECT version FROM inbox_schema"))
}

func (db *database) awaitHeartbeat() {
	db.t.Helper()
	testutil.Eventually(db.t, "a heartbeat", func() bool { return len(db.column("SELECT id FROM inbox_schema_routers")) > 0 }, everyPoll)
}

// expireHeartbeats saves the wait for the heartbeat of a stopped process.
func (db *database) expireHeartbeats() {
	db.exec("UPDATE inbox_schema_routers SET seen_at = seen_at - " + db.interval(time.Hour))
}

func (db *database) effects() []string { return db.column("SELECT effect FROM effects") }

// awaitEffects waits until the effects include the given ones.
func (db *database) awaitEffects(want ...string) {
	db.t.Helper()
	testutil.EventuallyNoError(db.t, "the effects", func() error {
		got := db.effects()
		for _, effect := range want {
			if !slices.Contains(got, effect) {
				return fmt.Errorf("lost=1: %q is not among %q", effect, got)
			}
		}
		return nil
	}, everyPoll)
}

// awaitIdle waits until neither box has an unfinished message.
func (db *database) awaitIdle() {
	db.t.Helper()
	db.awaitRows(0, "inbox_stored WHERE finished_at IS NULL")
	db.awaitRows(0, "outbox_messages WHERE finished_at IS NULL")
}

// awaitRows waits until from, a table with a condition, has the given number of rows.
func (db *database) awaitRows(want int, from string) {
	db.t.Helper()
	testutil.EventuallyEqual(db.t, from, want, func() int { return len(db.column("SELECT message_id FROM " + from)) }, everyPoll)
}

var everyPoll = testutil.Every(100 * time.Millisecond)
