//go:build extended

package postgres_test

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// A7, D3: a migration can change a prepared statement's result type, and a failover can drop prepared statements. The
// next message must recover immediately: with these settings, a held delivery would wait an hour.
func TestA7_D3_StatementsOutliveMigrationAndFailover(t *testing.T) {
	for _, way := range fixture.Drivers {
		t.Run(way.Name, func(t *testing.T) {
			admin, dsn := fixture.OpenPostgresDSN(t)
			ctx, cancel := context.WithTimeout(t.Context(), fixture.Timeout)
			defer cancel()

			db := way.Open(t, dsn, 1)
			store := inboxstore.New(db.Work)
			handle := fixture.InboxHandler(db.Work, middleware.UnitOfWorkConfig{WaitInitial: time.Hour, WaitMax: time.Hour},
				func(msg *message.Message) error { return db.Effect(msg.Context(), "racer", msg.UUID) })
			number := 0
			deliver := func() {
				t.Helper()

				for range 3 { // until every statement is prepared
					for range 2 {
						_, err := handle(fixture.Delivery(ctx, number))
						require.NoError(t, err)
					}

					_, err := inboxtest.Protocol(store).Seen(ctx, inbox.Key{Consumer: "racer", MessageID: fixture.ID(number)})
					require.NoError(t, err)
					number++
				}
			}

			deliver()

			for _, statement := range []string{
				`ALTER TABLE inbox_messages ADD COLUMN more integer NOT NULL DEFAULT 1`,
				`ALTER TABLE inbox_messages ALTER COLUMN state TYPE varchar(20)`,
				`ALTER TABLE inbox_messages ALTER COLUMN state TYPE text`,
			} {
				_, err := admin.Exec(statement)
				require.NoError(t, err)
				deliver()
			}

			require.NoError(t, db.Work.Do(ctx, func(ctx context.Context) error {
				conn, err := db.Work.Conn(ctx)
				if err == nil {
					_, err = conn.Exec(ctx, `DEALLOCATE ALL`)
				}
				return err
			}))

			deliver()
			fixture.RequireOnce(t, admin, "racer", number)
			require.Zero(t, db.InUse())
		})
	}
}
