package statements

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// insertStep adds a step to a MySQL script, before the first step that contains keyword. Each step has a new snapshot, so
// the added step has the effect of another session's commit.
func insertStep(t *testing.T, script, keyword, step string) string {
	steps := strings.Split(script, ";\n")
	i := slices.IndexFunc(steps, func(s string) bool { return strings.Contains(s, keyword) })
	require.Positive(t, i, "no later step contains %s", keyword)
	return strings.Join(slices.Insert(steps, i, step), ";\n")
}

// interleave runs a claim. The change commits after the claim's snapshot, and before it locks a row.
func (tx transaction) interleave(change, claim string, columns int, args ...any) {
	if tx.Engine == "mariadb" {
		tx.query(insertStep(tx.t, claim, "SKIP LOCKED", change), columns, args...)
		return
	}

	other, err := tx.BeginTx(tx.t.Context(), nil)
	require.NoError(tx.t, err)
	_, err = other.Exec("SELECT pg_advisory_xact_lock(1); " + change)
	require.NoError(tx.t, err)

	committed := make(chan error)
	defer func() { require.NoError(tx.t, <-committed) }()

	go func() {
		const blocks = "SELECT 1 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
		assert.NoError(tx.t, testutil.Poll("the claim to wait for the lock", func() error {
			return other.QueryRow(blocks).Scan(new(int))
		}))
		committed <- other.Commit()
	}()

	// The claim waits when it first reads the clock.
	tx.query(strings.ReplaceAll(claim, "now()", "(SELECT now() FROM pg_advisory_xact_lock_shared(1))"), columns, args...)
}

// A claim searches before it locks. Another process can lease or reschedule a row in between, except on SQLite.
func TestB4_C3_ClaimRechecksRowsUnderTheirLocks(t *testing.T) {
	for _, engine := range []string{"postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			d := borrow(t, engine)
			d.LimitConnections(2)

			for _, r := range []row{{table: outbox}, {table: outbox, order: "k"}, {table: stored, queue: "c"}, {table: stored, queue: "c", order: "k"}} {
				r.seq = 2
				r.id = "m"
				r.state = "accepted"
				r.at = -1
				earlier := r
				earlier.seq = 1
				earlier.id = "earlier"

				args, columns := claim{r.queue, "", 2}.arguments(d, r.table, 10, 10)
				for _, name := range claimVariants {
					d.requireRecheck(t, []row{r}, name, columns, args...)
					d.requireRecheck(t, []row{r, earlier}, name, columns, args...)
				}

				if r.table == outbox {
					d.requireRecheck(t, []row{r}, "claim_marked_one", columns, "owner", "new", 1, int64(-1<<56), 1)
				}
			}
		})
	}
}

// requireRecheck changes rows[0] during a claim, which must lease that row only if it is still free.
func (d database) requireRecheck(t *testing.T, rows []row, name string, columns int, args ...any) {
	r := rows[0]
	text := d.text(t, fileOf[r.table]+name)
	later := "'" + d.time(1) + "'"

	if text == "" {
		return
	}

	for change, leased := range map[string]int{
		"topic = 'x'":       1,
		"due_at = " + later: 0,
		"state = 'leased', attempt = 1, lease_owner = 'other', receipt = 'token', lease_until = " + later: 0,
	} {
		d.exec(t, "DELETE FROM "+r.table)
		d.insert(t, rows)

		d.try(t, func(tx transaction) {
			tx.interleave("UPDATE "+r.table+" SET "+change+" WHERE message_id = 'm'", text, columns, args...)
			got := tx.query("SELECT 1 FROM "+r.table+" WHERE message_id = 'm' AND receipt = 'new'", 1)
			require.Len(t, got, leased, "%s of %s, key %q, after %s", name, rows, r.order, change)
		})
	}
}

func TestA15_MySQLKeepsALeaseRenewedDuringATakeover(t *testing.T) {
	d := borrow(t, "mariadb")
	d.insert(t, []row{{table: dedup, queue: "c", id: "m", state: "l", until: -1}})

	for until, kept := range map[int]int{-2: 0, 1: 1} {
		d.try(t, func(tx transaction) {
			renew := "UPDATE inbox_messages SET lease_until = " + d.time(until)
			tx.query(insertStep(t, d.text(t, "leased.expire"), "DELETE", renew), 3, 0, "c", "m", "", nil)
			require.Len(t, tx.query("SELECT 1 FROM inbox_messages", 1), kept)
		})
	}
}

// The trigger makes one delete of an expired lease change no row, as if its holder had released the lease first.
func TestA15_TakeoverIsRepeatedIfItDeletesNoRow(t *testing.T) {
	d := borrow(t, "sqlite")
	d.insert(t, []row{{table: dedup, queue: "c", id: "m", state: "l", until: -1}})

	d.try(t, func(tx transaction) {
		tx.query("CREATE TABLE skips AS SELECT 1", 0)
		tx.query(`CREATE TRIGGER skip BEFORE DELETE ON inbox_messages WHEN EXISTS (SELECT 1 FROM skips)
			BEGIN DELETE FROM skips; SELECT RAISE(IGNORE); END`, 0)
		outcome, err := inboxstore.New(d.work).TryBegin(tx.ctx, inbox.Key{Consumer: "c", MessageID: "m"})
		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, outcome)
		require.Empty(t, tx.query("SELECT 1 FROM skips", 1))
	})
}
