//go:build release

package main

import (
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/dberror"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

// The checks find the same violations on each database, and the simulated full disk works on each.
func TestChecksOnEveryDatabase(t *testing.T) {
	for name, dsn := range databases(t) {
		t.Run(name, func(t *testing.T) {
			e := engines[name]
			db, err := e.open(dsn)
			require.NoError(t, err)
			defer db.Close()

			require.NoError(t, createTables(t.Context(), db, e))
			effect := func(consumer, id string) {
				_, err := db.Exec(e.sql(`INSERT INTO effects (consumer, id, process) VALUES ($1, $2, $3)`), consumer, id, "p")
				require.NoError(t, err)
			}

			for n, id := range []string{"one", "two"} {
				for _, inserted := range []int64{1, 0} {
					result, err := db.Exec(e.sql(e.insertOrder), "k", n, id, "p")
					require.NoError(t, err)
					rows, err := result.RowsAffected()
					require.NoError(t, err)
					require.Equal(t, inserted, rows)
				}
			}

			_, err = db.Exec(e.sql(e.insertOrder), "k", ordersPerParcel, "next parcel", "p")
			require.NoError(t, err)

			for _, consumer := range consumers {
				if consumer == tracking {
					effect(consumer, "next parcel") // another ordering key may overtake
				}

				effect(consumer, "two")
				effect(consumer, "one")

				if consumer != tracking {
					effect(consumer, "next parcel")
				}
			}

			effect(billing, "one")
			effect(mailing, "never")

			found, err := violations(t.Context(), db, checks(e, false), true)
			require.NoError(t, err)

			h, err := openHistory(filepath.Join(t.TempDir(), "history.tsv"), "-")
			require.NoError(t, err)
			defer h.file.Close()

			require.NoError(t, tell(t.Context(), db, h, found))
			var kinds []string
			for _, v := range found {
				kinds = append(kinds, v.what+" "+v.consumer+" "+v.id)
			}

			require.ElementsMatch(t, []string{
				"effect doubled billing one", "effect without a commit mailing never", "effects out of order shipping one", "effects out of order observer one",
				"effects out of order tracking one", "effects out of order payout one",
			}, kinds)

			effect(payoutEnd, "one") // two runs of the tenant p remain

			for n, tenant := range []string{"q", "p", "p", "p", "q"} {
				id := tenant + strconv.Itoa(n)
				_, err = db.Exec(e.sql(e.insertOrder), tenant, n, id, tenant)
				require.NoError(t, err)
				effect(payout, id)
			}

			found, err = violations(t.Context(), db, slotChecks(), false)
			require.NoError(t, err)

			require.Equal(t, []violation{
				{what: "total limit exceeded", consumer: payout, id: "q4", details: "7 running"},
				{what: "tenant limit exceeded", consumer: payout, id: "p3", details: "5 running"},
			}, found)

			_, err = db.Exec(`UPDATE disk SET is_full = true`)
			require.NoError(t, err)
			_, err = db.Exec(e.sql(e.insertOrder), "k", 3, "three", "p")
			require.Equal(t, dialect.Infrastructure, e.dialect.Classify(err), "%v", err)
			require.True(t, dberror.DiskFailure(err))
		})
	}
}

// The triggers log successes and expired leases on each database, and the checks reject only the wrong refunds.
func TestPaymentChecksOnEveryDatabase(t *testing.T) {
	const (
		charge       = `INSERT INTO payment_events (id, event) VALUES ($1, '` + charged + `')`
		refund       = `INSERT INTO payment_events (id, event) VALUES ($1, '` + refunded + `')`
		replay       = `INSERT INTO payment_events (id, event) VALUES ($1, '` + replayed + `')`
		record       = `INSERT INTO effects (consumer, id, process) VALUES ('` + charging + `', $1, 'p')`
		recordHook   = `INSERT INTO inbox_messages (consumer, message_id) VALUES ('(dead hook)/` + charging + `', $1)`
		storeSuccess = `INSERT INTO inbox_messages (consumer, message_id, had_success) VALUES ('(dead hook)/` + charging + `', $1, true)`
		addSuccess   = `UPDATE inbox_messages SET had_success = true WHERE message_id = $1`
		deleteRows   = `DELETE FROM inbox_messages WHERE message_id = $1`
	)

	for name, dsn := range databases(t) {
		t.Run(name, func(t *testing.T) {
			e := engines[name]
			db, err := e.open(dsn)
			require.NoError(t, err)
			defer db.Close()

			h, err := openHistory(filepath.Join(t.TempDir(), "history.tsv"), "-")
			require.NoError(t, err)
			defer h.file.Close()

			require.NoError(t, createTables(t.Context(), db, e))
			require.NoError(t, (&site{engine: e, db: db, history: h}).watchPayments(t.Context()))

			takeLapsedLease := `INSERT INTO inbox_messages (consumer, message_id, state, receipt, lease_until) VALUES ('` + charging + `', $1, 'l', 'r', ` + e.now + `)`
			for id, statements := range map[string][]string{
				"recorded":          {charge, storeSuccess, record},
				"killed":            {takeLapsedLease, charge, deleteRows, refund},
				"frozen":            {takeLapsedLease, charge, deleteRows, recordHook, refund, addSuccess},
				"forgotten":         {takeLapsedLease, charge, storeSuccess, deleteRows, refund},
				"never stored":      {charge, replay, takeLapsedLease, deleteRows, refund},
				"recorded twice":    {charge, record, record},
				"recorded refunded": {record, refund},
				"refunded twice":    {refund, refund},
			} {
				insert := `INSERT INTO payments (id, consumer, kind) VALUES ($1, '` + charging + `', '` + ordinary + `')`
				for _, statement := range append([]string{insert}, statements...) {
					_, err := db.Exec(e.sql(statement), id)
					require.NoError(t, err, statement)
				}
			}

			found, err := violations(t.Context(), db, chargingChecks(), true)
			require.NoError(t, err)

			ids := map[string][]string{}
			for _, v := range found {
				ids[v.what] = append(ids[v.what], v.id)
				slices.Sort(ids[v.what])
			}
			require.Equal(t, map[string][]string{
				refundAfterSuccess:            {"forgotten"},
				refundOfCharge:                {"never stored"},
				"refund of a recorded charge": {"recorded refunded"},
				"refund doubled":              {"refunded twice"},
				effectDoubled:                 {"recorded twice"},
				"payment lost":                {"forgotten", "frozen", "killed", "never stored", "refunded twice"}, // none has a dead letter
			}, ids)
		})
	}
}

// databases returns the address of an empty database for each engine.
func databases(t *testing.T) map[string]string {
	return map[string]string{
		defaultEngine: servicetest.PostgresDSN(t), "mariadb": servicetest.MySQLDSN(t) + "?parseTime=true&sql_mode=%27ANSI_QUOTES%27",
	}
}
