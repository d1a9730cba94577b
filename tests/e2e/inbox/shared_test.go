//go:build extended

package inbox_test

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A7, A21: shared transactions deadlock when their messages update the same rows in different orders. This costs time,
// but each message still has exactly one effect.
func TestA7_A21_SharedTransactionsThatWaitForOneAnother(t *testing.T) {
	const counters = 6
	messages := fixture.Size(200, 1000)
	direct, dsn := fixture.OpenPostgresDSN(t)
	_, err := direct.Exec(`CREATE TABLE counters AS SELECT i, 0 AS n FROM generate_series(1, $1::int) AS i`, counters)
	require.NoError(t, err)

	db := fixture.PQPrepared.Open(t, fixture.WithParameter(t, dsn, "deadlock_timeout", "20ms"), 8)
	handler := onceSharing(db.Work, middleware.UnitOfWorkConfig{}, func(msg *message.Message) error {
		tx, err := uow.Tx[*sql.Tx](msg.Context())
		if err != nil {
			return err
		}
		if _, err := tx.Exec(`UPDATE counters SET n = n + 1 WHERE i = $1`, 1+rand.IntN(counters)); err != nil {
			return err
		}
		return db.Effect(msg.Context(), "racer", msg.UUID)
	})

	var all sync.WaitGroup
	slots := make(chan struct{}, 40)
	for i := range messages {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			_, err := handler(fixture.Delivery(context.WithoutCancel(t.Context()), i))
			assert.NoError(t, err)
		})
	}

	all.Wait()
	fixture.RequireOnce(t, direct, "racer", messages)
	var sum int
	require.NoError(t, direct.Get(&sum, `SELECT sum(n) FROM counters`))
	require.Equal(t, messages, sum)
}

// A5, A21: if a handler ignores a failed statement, only its message fails, although Postgres also rejects the
// statements of later messages in the transaction.
func TestA5_A21_OverlookedFailureIsItsMessagesOwn(t *testing.T) {
	for _, a := range []fixture.Driver{fixture.PQPrepared, fixture.PgxNative} {
		t.Run(a.Name, func(t *testing.T) {
			direct, dsn := fixture.OpenPostgresDSN(t)
			db := a.Open(t, dsn, 6)
			log := testlog.New()

			inbox := middleware.InboxConfig{Consumer: racer.Consumer, Logger: log}
			handler := failure.Recover(middleware.Shared(db.Work, inboxstore.New(db.Work), middleware.SharedConfig{Inbox: inbox})(
				func(msg *message.Message) ([]*message.Message, error) {
					if strings.HasPrefix(msg.UUID, "overlooks") {
						conn, err := db.Work.Conn(msg.Context())
						if err == nil {
							_, _ = conn.Exec(msg.Context(), `SELECT 1/0`)
						}
						return nil, err
					}
					return nil, db.Effect(msg.Context(), "racer", msg.UUID)
				}))

			// Repeat until the messages share a transaction, which may not happen on a busy machine.
			good := 0
			for round := 0; log.Count("info", "A message has failed in a transaction that it shared", fmt.Sprintf("overlooks %d", round-1)) == 0; round++ {
				require.Less(t, round, 1000)
				var all sync.WaitGroup
				for i := range 10 {
					name := fmt.Sprintf("overlooks %d", round)
					if i != 5 {
						name = fixture.ID(good)
						good++
					}

					all.Go(func() {
						_, err := handler(message.NewMessageWithContext(context.WithoutCancel(t.Context()), name, nil))
						assert.Equal(t, i == 5, err != nil, "%s: %v", name, err)
					})
				}

				all.Wait()
			}

			fixture.RequireOnce(t, direct, "racer", good)
		})
	}
}

// A7, A21: a shared transaction does not wait the full LockWait for a concurrent delivery of one of its messages.
func TestA7_A21_CopyElsewhereIsWaitedForByItself(t *testing.T) {
	direct, dsn := fixture.OpenPostgresDSN(t)
	db := fixture.PQPrepared.Open(t, dsn, 2)
	store := inboxstore.New(db.Work, inboxstore.LockWait(time.Hour))
	other, err := direct.Begin()
	require.NoError(t, err)
	defer func() { require.NoError(t, other.Rollback()) }()

	_, err = other.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('racer', 'a')`)
	require.NoError(t, err)

	err = db.Work.Do(t.Context(), func(ctx context.Context) error {
		_, _, err := inboxtest.Protocol(store).TryBeginShared(ctx, []inbox.Key{{Consumer: "racer", MessageID: "a"}, {Consumer: "racer", MessageID: "b"}})
		return err
	})
	require.Equal(t, dialect.LockTimeout, db.Work.Class(err), err)
}

// plainStore inserts rows one at a time, as a custom store might.
type plainStore struct{ middleware.BatchStore }

// A7, A21: on Postgres, a timeout while waiting for a concurrent delivery aborts the shared transaction. The other
// messages do not count as failed, even if the store inserts rows one at a time.
func TestA7_A21_CopyElsewhereAccusesNobody(t *testing.T) {
	direct, dsn := fixture.OpenPostgresDSN(t)
	db := fixture.PQPrepared.Open(t, dsn, 8)
	log := testlog.New()
	other, err := direct.Begin()
	require.NoError(t, err)

	_, err = other.Exec(`INSERT INTO inbox_messages (consumer, message_id) VALUES ('racer', 'held')`)
	require.NoError(t, err)

	store := plainStore{inboxstore.New(db.Work, inboxstore.LockWait(10*time.Millisecond))}
	handler := middleware.Shared(db.Work, store, middleware.SharedConfig{Inbox: middleware.InboxConfig{Consumer: racer.Consumer, Logger: log}})(
		func(msg *message.Message) ([]*message.Message, error) {
			return nil, db.Effect(msg.Context(), "racer", msg.UUID)
		})

	good := 0
	for round := 0; log.Count("info", "A message has failed in a transaction that it shared", "message_uuid=held") == 0; round++ {
		require.Less(t, round, 1000)
		var all sync.WaitGroup
		for i := range 10 {
			name := "held"
			if i != 5 {
				name = fixture.ID(good)
				good++
			}

			all.Go(func() {
				_, err := handler(message.NewMessageWithContext(context.WithoutCancel(t.Context()), name, nil))
				assert.Equal(t, i == 5, err != nil, "%s: %v", name, err)
			})
		}

		all.Wait()
	}

	require.NoError(t, other.Rollback())
	fixture.RequireOnce(t, direct, "racer", good)
	require.Zero(t, log.Count("info", "event=shared_transactions_suspended"), log)
}
