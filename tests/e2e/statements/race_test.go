//go:build extended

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
func (tx transaction) interleave(change string, claim statement, named args) {
	if tx.Engine == "mariadb" {
		claim.text = insertStep(tx.t, claim.text, "SKIP LOCKED", change)
		tx.call(claim, named)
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
	claim.text = strings.ReplaceAll(claim.text, "now()", "(SELECT now() FROM pg_advisory_xact_lock_shared(1))")
	tx.call(claim, named)
}

// A claim searches before it locks. Another process can lease or reschedule a row in between, except on SQLite.
func TestB4_C3_ClaimRechecksRowsUnderTheirLocks(t *testing.T) {
	kinds := []row{
		{table: outbox},
		{table: outbox, orderingKey: "k"},
		{table: stored, queue: "c"},
		{table: stored, queue: "c", orderingKey: "k"},
	}

	for _, engine := range []string{"postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			d := borrow(t, engine)
			d.LimitConnections(2)

			for _, r := range kinds {
				r.seq = 2
				r.id = "m"
				r.state = "accepted"
				r.at = -1

				earlier := r
				earlier.seq = 1
				earlier.id = "earlier"

				named := claim{queue: r.queue, perKey: 2}.arguments(d, r.table, claimLimits{rows: 10, keys: 10})
				for _, variant := range claimVariants {
					s := d.claimStatement(t, r.table, variant)
					d.requireRecheck(t, []row{r}, s, named)
					d.requireRecheck(t, []row{r, earlier}, s, named)
				}

				if r.table == outbox {
					d.requireRecheck(t, []row{r}, d.statement(t, "outbox.claim_marked_one"), singleClaim)
				}
			}
		})
	}
}

// requireRecheck changes rows[0] during a claim, which must lease that row only if it is still free.
func (d database) requireRecheck(t *testing.T, rows []row, claim statement, named args) {
	if claim.text == "" {
		return
	}

	r := rows[0]
	later := literal(d.time(1))
	changes := []struct {
		set       string
		staysFree bool
	}{
		{set: "topic = 'x'", staysFree: true},
		{set: "due_at = " + later},
		{set: "state = 'leased', attempt = 1, lease_owner = 'other', lease_token = 'token', lease_until = " + later},
	}

	for _, change := range changes {
		d.exec(t, "DELETE FROM "+r.table)
		d.insert(t, rows)

		d.try(t, func(tx transaction) {
			tx.interleave("UPDATE "+r.table+" SET "+change.set+" WHERE message_id = "+literal(r.id), claim, named)

			leased := slices.Contains(tx.newlyLeased(r.table), r.id)
			require.Equal(t, change.staysFree, leased, "%s of %s, key %q, after %s", claim.name, rows, r.orderingKey, change.set)
		})
	}
}

func TestA15_MySQLKeepsALeaseRenewedDuringATakeover(t *testing.T) {
	d := borrow(t, "mariadb")
	d.insert(t, []row{{table: dedup, queue: "c", id: "m", state: recordLeased, until: -1}})

	for _, c := range []struct {
		name         string
		renewedUntil int // hours from now
		wantRows     int
	}{
		{name: "still expired", renewedUntil: -2, wantRows: 0},
		{name: "renewed", renewedUntil: 1, wantRows: 1},
	} {
		d.subtest(t, c.name, func(tx transaction) {
			renew := "UPDATE inbox_messages SET lease_until = " + d.time(c.renewedUntil)
			expire := d.statement(tx.t, "inbox_dedup.delete_expired_leases")
			expire.text = insertStep(tx.t, expire.text, "DELETE", renew)

			tx.call(expire, args{"lockTimeout": 0, "consumer": "c", "id": "m", "tenant": "", "key": nil})

			require.Len(tx.t, tx.column("SELECT 1 FROM inbox_messages"), c.wantRows)
		})
	}
}

// The trigger makes one delete of an expired lease change no row, as if its holder had released the lease first.
func TestA15_TakeoverIsRepeatedIfItDeletesNoRow(t *testing.T) {
	d := borrow(t, "sqlite")
	d.insert(t, []row{{table: dedup, queue: "c", id: "m", state: recordLeased, until: -1}})

	d.try(t, func(tx transaction) {
		tx.execute("CREATE TABLE skips AS SELECT 1")
		tx.execute(`CREATE TRIGGER skip BEFORE DELETE ON inbox_messages WHEN EXISTS (SELECT 1 FROM skips)
			BEGIN DELETE FROM skips; SELECT RAISE(IGNORE); END`)

		outcome, err := inboxstore.New(d.work).TryBegin(tx.ctx, inbox.Key{Consumer: "c", MessageID: "m"})

		require.NoError(t, err)
		require.Equal(t, inbox.Fresh, outcome)
		require.Empty(t, tx.column("SELECT 1 FROM skips"), "the trigger has not run")
	})
}
