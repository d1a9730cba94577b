//go:build extended

package mysql_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// openInbox returns an inbox on an empty database. It appends set to the connection string.
func openInbox(t *testing.T, set string) (*sql.DB, *uow.UnitOfWork, *inboxstore.Store) {
	t.Helper()
	db := openPool(t, servicetest.MySQLDSN(t)+set, 16)
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	work := uow.New(uow.SQL(db), dialect.MySQL)
	return db, work, inboxstore.New(work)
}

func accepted(id string) inboxstore.Envelope {
	return inboxstore.Envelope{Consumer: "billing", Message: message.NewMessage(id, []byte("payload of "+id))}
}

func died(id, key string) inbox.Dead {
	return inbox.Dead{Consumer: "billing", MessageID: id, IdempotencyKey: key, Topic: "orders", Payload: []byte("x"), Error: "no such account", Attempts: 5}
}

func failed(consumer, id, payload string) delivery.Postponed {
	return delivery.Postponed{Key: inbox.Key{Consumer: consumer, MessageID: id}, Topic: "orders", Payload: []byte(payload), Error: "no such account"}
}

func hour(int) time.Duration { return time.Hour }

// B7: if two dead messages share an idempotency key, only one is replayed. Other messages are unaffected.
func TestInboxB7_ReplayOfTwoWithOneBusinessKey(t *testing.T) {
	_, _, store := openInbox(t, "")
	for id, key := range map[string]string{"a": "invoice-1", "b": "invoice-1", "c": ""} {
		require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), died(id, key)))
	}
	changed, err := store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 3, Changed: 2}, changed)
}

// B6: the retry queue accepts a consumer name of 255 bytes.
func TestInboxB6_FailedMessageOfTheLongestConsumer(t *testing.T) {
	for name, set := range map[string]string{"strict": "", "not strict": "?sql_mode=%27%27"} {
		t.Run(name, func(t *testing.T) {
			_, _, store := openInbox(t, set)
			consumer := strings.Repeat("c", inbox.MaxID)
			_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), failed(consumer, "m", "x"), hour)
			require.NoError(t, err)
			rows, err := store.ListWaiting(t.Context(), inboxstore.DeadFilter{Consumer: consumer})
			require.NoError(t, err)
			require.Len(t, rows, 1)
		})
	}
}

// B1, B6: if the sequence table is behind the messages, as after a restore, a new message does not
// overwrite an existing one.
func TestInboxB6_MessageWhoseNumberIsTaken(t *testing.T) {
	for name, keep := range map[string]func(*inboxstore.Store) error{
		"failed": func(store *inboxstore.Store) error {
			_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), failed("shipping", "m", "another"), hour)
			return err
		},
		"dead": func(store *inboxstore.Store) error { return inboxtest.Protocol(store).Bury(t.Context(), died("m", "")) },
	} {
		t.Run(name, func(t *testing.T) {
			db, _, store := openInbox(t, "")
			_, err := store.AcceptOwn(t.Context(), accepted("old"))
			require.NoError(t, err)
			execute(t, db, `TRUNCATE inbox_stored_numbers`)
			require.Error(t, keep(store))
			require.Equal(t, 1, count(t, db, `SELECT COUNT(*) FROM inbox_stored WHERE message_id = 'old' AND payload = 'payload of old' AND state = 'accepted'`))
		})
	}
}

// A6, B1: an open transaction that accepts a previously dead message does not block other messages,
// with or without an ordering key.
func TestInboxA6_OthersDoNotWaitForADeadMessageThatComesAgain(t *testing.T) {
	for name, ordering := range map[string]string{"without a key": "", "with a key": "account-1"} {
		t.Run(name, func(t *testing.T) {
			_, work, store := openInbox(t, "?innodb_lock_wait_timeout=1")
			for _, id := range []string{"m1", "m3", "m7", "m9"} {
				_, err := store.AcceptOwn(t.Context(), accepted(id))
				require.NoError(t, err)
			}

			require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), died("m5", "")))

			require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
				again := accepted("m5")
				again.OrderingKey = ordering
				_, err := store.Accept(ctx, again)
				require.NoError(t, err)

				for _, id := range []string{"m0", "m2", "m4", "m45", "m51", "m6", "m8", "x"} {
					_, err := store.AcceptOwn(t.Context(), accepted(id))
					require.NoError(t, err, id)
					_, _, err = inboxtest.Protocol(store).Postpone(t.Context(), failed("billing", "failed-"+id, "x"), hour)
					require.NoError(t, err, id)
				}

				return nil
			}))
		})
	}
}

// B6: concurrent deliveries that queue a message behind an earlier one with the same ordering key store it only once.
func TestInboxB6_CopiesOfOneMessageAtOnce(t *testing.T) {
	db, _, store := openInbox(t, "")
	first := failed("billing", "first", "x")
	first.OrderingKey = "account-1"
	_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), first, hour)
	require.NoError(t, err)

	for i := range 20 {
		second := failed("billing", string(rune('a'+i)), "x")
		second.OrderingKey = "account-1"

		atOnce(t, 6, func(n int) error {
			if n%2 == 0 {
				_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), second, hour)
				return err
			}
			_, _, err := inboxtest.Protocol(store).Behind(t.Context(), second)
			return err
		})
	}

	require.Equal(t, 21, count(t, db, `SELECT COUNT(*) FROM inbox_stored`))
}
