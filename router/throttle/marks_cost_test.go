//go:build extended

package throttle

import (
	"database/sql"
	"fmt"
	"testing"

	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
)

// Two replicas take turns, after a short and after a long history of messages and claims.
func TestC8_ThrottledClaimsCostTheSameBesideASnapshot(t *testing.T) {
	const old, scheduled = "timestamptz '2020-01-01'", "now() + interval '1 day'"
	rule := Rule{Running: 100, Starts: 100_000}
	for name, c := range map[string]struct {
		rows, waiting string // see insert
		backlog       int
	}{
		"one due time":            {rows: "'a', NULL, " + old, backlog: 50},
		"no backlog":              {rows: "'a', NULL, now()"},
		"idle tenants":            {rows: "'t' || i % 200, NULL, now()"},
		"pages of tenants":        {rows: "'t' || i % 12, NULL, " + old, backlog: 60},
		"ordering keys":           {rows: "'a', random(), " + old, backlog: 50},
		"an older blocked tenant": {rows: "'b', NULL, now()", waiting: "'a', 'k', CASE i WHEN 1 THEN " + scheduled + " ELSE " + old + " END"},
		"scheduled tenants":       {rows: "'z', NULL, now()", waiting: "'s' || i, NULL, " + scheduled},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			d := newMarkedDB(t)
			backup, err := d.db.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
			require.NoError(t, err)
			defer func() { _ = backup.Rollback() }()

			_, err = backup.Exec("SELECT 1")
			require.NoError(t, err)

			cost := func(consumer string, history int) (buffers int) {
				cfg := Config{Consumer: consumer, Total: rule, PerTenant: func(string) Rule { return rule }}
				search := searchBudget{tenants: 8, keys: 8, emptyReads: 8}
				d.insert(consumer, "old", history, c.rows)
				d.exec(`UPDATE inbox_stored SET state = 'leased', lease_token = '', lease_owner = '', lease_until = now() WHERE consumer = '%s'`, consumer)
				d.finish("true")

				d.exec(`DO $$ DECLARE t tid; r tid; BEGIN
					SET LOCAL enable_seqscan = off;
					INSERT INTO inbox_stored_throttles VALUES ('%[1]s') RETURNING ctid INTO t;
					INSERT INTO inbox_stored_rates VALUES ('%[1]s', 'a', 0, 0, 9e15) RETURNING ctid INTO r;
					FOR i IN 1..%d LOOP
						UPDATE inbox_stored_throttles SET used = 0 WHERE ctid = t RETURNING ctid INTO t;
						UPDATE inbox_stored_rates SET used = 0 WHERE ctid = r RETURNING ctid INTO r;
					END LOOP; END $$`, consumer, history)

				d.insert(consumer, "backlog", c.backlog, c.rows)
				if c.waiting != "" {
					d.insert(consumer, "waiting", 20, c.waiting)
				}

				replicas := []*replica{d.replica(cfg, search), d.replica(cfg, search)}
				replicas[0].lagged = 1
				replicas[1].lagged = 1

				for i := range 16 {
					if c.backlog == 0 {
						d.insert(consumer, fmt.Sprint("new", i), 1, c.rows)
					}

					d.buffers = 0
					require.Len(t, replicas[i%2].start(1), 1)

					if i <= 12 || d.buffers < buffers { // the first claims set the marks, and later claims can split a page
						buffers = d.buffers
					}

					d.finish("true")
				}

				return buffers
			}

			short := cost("short", 600)
			long := cost("long", 6000)
			t.Logf("buffers of a claim: %d, later %d", short, long)
			require.Less(t, long, short+35)
		})
	}
}
