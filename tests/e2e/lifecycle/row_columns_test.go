//go:build extended

package lifecycle_test

import (
	"database/sql"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// storedColumns holds the columns of inbox_stored that describe what has happened to a message.
type storedColumns struct {
	State         string
	Erased        bool
	Stripped      bool
	ExpiredLeases sql.NullInt64 `db:"expired_leases"`
	HasExpiryTime bool          `db:"has_expiry_time"`
}

// onlyRow returns the columns of the only stored row.
func (db *database) onlyRow(t *testing.T) storedColumns {
	var rows []storedColumns
	require.NoError(t, db.Select(&rows, `SELECT state, erased_at IS NOT NULL AS erased, stripped, expired_leases,
		coalesce(first_expired_at, last_expired_at) IS NOT NULL AS has_expiry_time FROM inbox_stored`))
	require.Len(t, rows, 1)
	return rows[0]
}

// acceptOrder accepts the message "order" for the consumer "billing".
func (db *database) acceptOrder(t *testing.T, payload string) inboxstore.Result {
	msg := message.NewMessage("order", []byte(payload))
	results, err := db.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Message: msg})
	require.NoError(t, err)
	return results[0]
}

func onEachSQLDatabase(t *testing.T, name string, test func(*testing.T, *database)) {
	for _, engine := range []string{"sqlite", "postgres", "mariadb"} {
		t.Run(name+"/"+engine, func(t *testing.T) {
			t.Parallel()
			test(t, newDatabase(databases.Fresh(t, engine)))
		})
	}
}

func TestCanceledRowDeduplicatesUntilItsRecordIsPurged(t *testing.T) {
	t.Parallel()

	cancel := func(t *testing.T, db *database) {
		_, err := db.inbox.Cancel(t.Context(), "billing", "order")
		require.NoError(t, err)
	}
	erase := func(t *testing.T, db *database) {
		_, err := db.inbox.Erase(t.Context(), inbox.Erasure{MessageID: "order"})
		require.NoError(t, err)
	}
	strip := func(t *testing.T, db *database) {
		cancel(t, db)
		db.MustExec("UPDATE inbox_stored SET stripped = true, payload = '', metadata = '{}'")
	}

	for name, end := range map[string]func(*testing.T, *database){"canceled": cancel, "erased": erase, "stripped": strip} {
		onEachSQLDatabase(t, name+"/a duplicate is a conflict", func(t *testing.T, db *database) {
			db.acceptOrder(t, "paid")
			end(t, db)

			again := outboxstore.Envelope{Message: message.NewMessage("order", []byte("paid"))}
			results, err := db.inbox.AcceptOwn(t.Context(), inboxstore.Envelope{Consumer: "billing", Envelope: again})

			require.ErrorIs(t, err, outboxstore.ErrConflict)
			require.Equal(t, inboxstore.AlreadyAccepted, results[0].Outcome)
			require.True(t, results[0].Conflict)
			require.Equal(t, "canceled", db.onlyRow(t).State)
		})

		onEachSQLDatabase(t, name+"/a new message inherits nothing", func(t *testing.T, db *database) {
			db.acceptOrder(t, "paid")
			end(t, db)
			db.MustExec("DELETE FROM inbox_messages")

			result := db.acceptOrder(t, "refunded")

			require.Equal(t, inboxstore.Accepted, result.Outcome)
			require.Equal(t, storedColumns{State: "accepted"}, db.onlyRow(t))
		})

		onEachSQLDatabase(t, name+"/a dead letter inherits nothing", func(t *testing.T, db *database) {
			db.acceptOrder(t, "paid")
			end(t, db)
			db.MustExec("DELETE FROM inbox_messages")

			dead := inbox.Dead{Consumer: "billing", MessageID: "order", Payload: []byte("refunded"), Error: "failed", Attempts: 1}
			require.NoError(t, inboxtest.Protocol(db.inbox).Bury(t.Context(), dead))

			require.Equal(t, storedColumns{State: "dead"}, db.onlyRow(t))
		})
	}
}

// crashDuringDelivery leaves the only stored row as a process does that crashes in its handler.
func (db *database) crashDuringDelivery() {
	db.MustExec("UPDATE inbox_stored SET state = 'leased', attempt = attempt + 1, lease_owner = 'crashed', lease_token = 'lost', lease_until = due_at")
}

func TestB17_ExpiredLeasesAreCountedInTheRow(t *testing.T) {
	t.Parallel()

	onEachSQLDatabase(t, "until a replay", func(t *testing.T, db *database) {
		cfg := inboxstore.SubscriberConfig{Poll: poll, MinRetry: time.Hour, MaxRetry: time.Hour}
		expireLease := func(wantCount int64) {
			db.MustExec("UPDATE inbox_stored SET due_at = (SELECT min(recorded_at) FROM inbox_messages)")
			db.crashDuringDelivery()

			subscriber, err := inboxstore.NewSubscriber(db.inbox, cfg)
			require.NoError(t, err)
			_, err = subscriber.Subscribe(t.Context(), "billing")
			require.NoError(t, err)

			testutil.Eventually(t, "the backoff", func() bool { return db.onlyRow(t).State == "accepted" })
			require.NoError(t, subscriber.Close())
			require.Equal(t, wantCount, db.onlyRow(t).ExpiredLeases.Int64)
		}

		seq := db.acceptOrder(t, "paid").Seq
		expireLease(1)
		expireLease(2)

		failures, err := db.inbox.FailureGroups(t.Context(), inboxstore.DeadFilter{Error: "expired leases: 2"})
		require.NoError(t, err)
		require.Len(t, failures.Groups, 1)

		_, err = db.inbox.GiveUp(t.Context(), seq)
		require.NoError(t, err)
		require.Equal(t, storedColumns{State: "dead"}, db.onlyRow(t))

		_, err = db.inbox.ReplayDead(t.Context(), seq)
		require.NoError(t, err)
		expireLease(1)
	})
}

func TestB17_FinishedRowHasNoExpiredLeases(t *testing.T) {
	t.Parallel()

	accept := func(t *testing.T, db *database) { db.acceptOrder(t, "paid") }
	postpone := func(t *testing.T, db *database) {
		p := delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: "order"}, UUID: "order", Topic: "orders", Error: "failed"}
		_, _, err := inboxtest.Protocol(db.inbox).Postpone(t.Context(), p, func(int) time.Duration { return time.Microsecond })
		require.NoError(t, err)
	}

	for name, test := range map[string]struct {
		store      func(*testing.T, *database)
		handlerErr error
		wantState  string
	}{
		"processed":  {store: accept, wantState: "processed"},
		"dead":       {store: accept, handlerErr: middleware.Permanent(errInjected), wantState: "dead"},
		"dead retry": {store: postpone, handlerErr: middleware.Permanent(errInjected), wantState: "dead"},
	} {
		onEachSQLDatabase(t, name, func(t *testing.T, db *database) {
			test.store(t, db)
			db.MustExec("UPDATE inbox_stored SET expired_leases = 1, first_expired_at = due_at, last_expired_at = due_at")

			r, err := router.New(router.Config{Inbox: db.inbox, Accepted: inboxstore.SubscriberConfig{Poll: poll}}, nil)
			require.NoError(t, err)
			r.AddConsumerHandler("billing", "orders", newBroker(), func(*message.Message) error { return test.handlerErr })
			runUntilFinished(t, db, r)

			require.Equal(t, storedColumns{State: test.wantState}, db.onlyRow(t))
		})
	}
}
