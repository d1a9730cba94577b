//go:build extended

package control_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// storedColumns is what a plain SELECT shows of a row in inbox_stored.
type storedColumns struct {
	state                                     string
	hasContent, erased, stripped, hasExpiries bool
}

// columns reads the only stored row of a message. The row must be in the main queue, and have a real finish time.
func (f inboxFixture) columns(id string) (c storedColumns) {
	f.t.Helper()

	row := "inbox_stored WHERE message_id = '" + id + "'"
	require.Equal(f.t, 1, f.count(row), id)
	require.Equal(f.t, 1, f.count(row+" AND consumer = 'billing' AND finished_at > "+f.epoch()), id)

	const columns = `state, length(payload) > 0, erased_at IS NOT NULL, stripped,
		expired_leases IS NOT NULL OR first_expired_at IS NOT NULL OR last_expired_at IS NOT NULL`
	err := f.db.QueryRowContext(f.t.Context(), "SELECT "+columns+" FROM "+row).
		Scan(&c.state, &c.hasContent, &c.erased, &c.stripped, &c.hasExpiries)
	require.NoError(f.t, err)
	return c
}

// epoch returns the Unix epoch as a literal for a time column.
func (f inboxFixture) epoch() string {
	if f.work.Dialect().Name == dialect.Postgres.Name {
		return "'epoch'"
	}
	return "0"
}

func (f inboxFixture) countExpiredLeases() {
	f.exec("UPDATE inbox_stored SET expired_leases = 2, first_expired_at = due_at, last_expired_at = due_at WHERE finished_at IS NULL")
}

func TestF3_CanceledRowSaysSo(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.accept("accepted", "", 0)
		f.postpone("retrying", "")
		f.countExpiredLeases()

		for _, id := range []string{"accepted", "retrying"} {
			f.cancel(t.Context(), id, true, inbox.StateCanceled)
			require.Equal(t, storedColumns{state: "canceled", hasContent: true}, f.columns(id), id)
		}
	})
}

func TestF5_ErasedRowSaysSo(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		messages, stop := f.subscribe()
		f.accept("processed", "", 0)
		f.process(messages, "processed")
		stop()

		f.redeliver("never-stored")
		f.accept("canceled", "", 0)
		f.cancel(t.Context(), "canceled", true, inbox.StateCanceled)
		canceledAt := f.finding("canceled", inbox.StateCanceled).At
		f.accept("accepted", "", 0)
		f.postpone("retrying", "")
		f.bury("dead")
		f.countExpiredLeases()

		_, err := f.store.Erase(t.Context(), inbox.Erasure{Tenant: f.tenant})
		require.NoError(t, err)

		require.Equal(t, storedColumns{state: "processed", erased: true}, f.columns("processed"))
		require.Equal(t, storedColumns{state: "processed", erased: true, stripped: true}, f.columns("never-stored"))
		for _, id := range []string{"canceled", "accepted", "retrying", "dead"} {
			require.Equal(t, storedColumns{state: "canceled", erased: true}, f.columns(id), id)
		}
		require.Equal(t, canceledAt, f.finding("canceled", inbox.StateCanceled).At)
	})
}
