package outboxstore_test

import (
	"database/sql"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// synctest moves only the process's clock, which starts in the year 2000. SQLite keeps the real time.
func TestAgeOfEditedRowsFollowsTheDatabaseClock(t *testing.T) {
	const year = 365 * 24 * time.Hour

	for name, processClockAdvance := range map[string]time.Duration{
		"process clock is behind": 0,
		"process clock is ahead":  200 * year,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(processClockAdvance)
				store := newStoreWithEditedRow(t, "2 hours")

				countWithAge := func(age time.Duration) int {
					rows, err := store.List(t.Context(), outboxstore.Filter{State: outboxstore.Edited, Age: age})
					require.NoError(t, err)
					return len(rows)
				}

				assert.Equal(t, 1, countWithAge(0), "no age")
				assert.Equal(t, 1, countWithAge(time.Hour), "the row is older")
				assert.Equal(t, 0, countWithAge(3*time.Hour), "the row is newer")
			})
		})
	}
}

// newStoreWithEditedRow returns a SQLite outbox with one message, which was edited the given interval ago.
func newStoreWithEditedRow(t *testing.T, interval string) *outboxstore.Store {
	t.Helper()
	ctx := t.Context()

	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "outbox.db"))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, migrate.Up(ctx, db, dialect.SQLite))
	store := outboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))

	_, err = store.AppendOwn(ctx, outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("m", nil)})
	require.NoError(t, err)
	claimed, err := store.Claim(ctx, outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: time.Minute})
	require.NoError(t, err)
	require.Len(t, claimed, 1)
	_, err = queuetest.Of(store).Reject(ctx, []storage.Rejection{{Lease: claimed[0].Lease, Error: "too large", Allowed: 1}})
	require.NoError(t, err)
	_, err = store.Edit(ctx, claimed[0].Lease.Seq, outboxstore.Edit{Payload: []byte("x"), By: "ann"})
	require.NoError(t, err)

	// The saved original is stored as published, and its due time is the time of the edit.
	const backdate = `UPDATE outbox_messages SET due_at = unixepoch('now', ?) * 1000000 WHERE state = 'forwarded'`
	_, err = db.ExecContext(ctx, backdate, "-"+interval)
	require.NoError(t, err)

	return store
}
