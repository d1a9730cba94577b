//go:build extended

package mysql_test

import (
	"database/sql"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A5, A21: a handler that ignores a deadlock error does not lose the work of other messages in its shared transaction.
// An unguarded pool cannot guarantee this, so it disables sharing.
func TestA5_A21_NeighboursOfAMessageThatSwallowsADeadlock(t *testing.T) {
	dsn := servicetest.MySQLDSN(t)
	other := openPool(t, dsn, 3)
	require.NoError(t, migrate.Up(t.Context(), other, dialect.MySQL))

	for _, statement := range []string{
		`CREATE TABLE effects (id VARCHAR(99))`, `CREATE TABLE locked (id INT PRIMARY KEY, n INT)`,
		`INSERT INTO locked SELECT i, 0 FROM ` + numbers(1000), // more rows than the handlers write, so that their transaction is the victim
	} {
		_, err := other.Exec(statement)
		require.NoError(t, err)
	}

	const failed, none = "A message has failed in a transaction that it shared", "WARNING: messages share no transaction, because nothing guards"
	for name, c := range map[string]struct {
		db     *sql.DB
		line   string // expected log message
		shares bool
	}{
		"guarded":   {openPool(t, dsn, 8), failed, true},
		"unguarded": {unguarded(t, dsn, "?interpolateParams=true"), none, false},
	} {
		t.Run(name, func(t *testing.T) {
			work := uow.New(uow.SQL(c.db), dialect.MySQL)
			log := testlog.New()
			var deadlocks atomic.Int32
			handler := middleware.Shared(work, inboxstore.New(work), middleware.SharedConfig{Inbox: middleware.InboxConfig{Consumer: func(*message.Message) string { return name }, Logger: log}})(
				func(msg *message.Message) ([]*message.Message, error) {
					tx, err := uow.Tx[*sql.Tx](msg.Context())
					if err != nil {
						return nil, err
					}

					if msg.Metadata.Get("swallows") != "" && c.shares && deadlocks.Add(1) == 1 {
						_ = deadlock(t, msg.Context(), work, other)
						return nil, nil
					}

					_, err = tx.Exec(`INSERT INTO effects VALUES (?)`, name+msg.UUID)
					return nil, err
				})

			sent := 0
			for round := 0; log.Count("info", c.line) == 0; round++ {
				require.Less(t, round, 1000)
				deadlocks.Store(0)

				var all sync.WaitGroup
				for i := range 10 {
					msg := message.NewMessageWithContext(t.Context(), fmt.Sprint(sent), nil)
					sent++

					if i == 5 {
						msg.Metadata.Set("swallows", "yes")
					}

					all.Go(func() {
						_, err := handler(msg)
						assert.NoError(t, err)
					})
				}

				all.Wait()
			}

			require.Equal(t, sent, count(t, other, `SELECT COUNT(DISTINCT id) FROM effects WHERE id LIKE '`+name+`%'`))
			require.Equal(t, sent, count(t, other, `SELECT COUNT(*) FROM effects WHERE id LIKE '`+name+`%'`))
			require.Equal(t, sent, count(t, other, `SELECT COUNT(*) FROM inbox_messages WHERE consumer = '`+name+`'`))
		})
	}
}
