package wmsqlv4_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// A16: a search_path that a handler sets in the subscriber's transaction still applies to the next message. That
// message's inbox row must go to the original schema.
func TestA16_PathOfAJoinedHandlerMovesNoInboxRow(t *testing.T) {
	for name, w := range ways {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.admin.MustExec(`CREATE SCHEMA tenant`)
			tenant := dialect.Postgres.WithNames(dialect.Names{Schema: "tenant"})
			require.NoError(t, migrate.Up(t.Context(), s.admin.DB, tenant))
			s.publish(t, standardSchema, s.id(0), s.id(1))

			log, _ := s.consume(t, w, standardSchema, time.Minute, func(msg *message.Message) error {
				tx, err := w.tx(msg.Context())
				if err != nil {
					return err
				}
				return tx.exec(msg.Context(), `SET LOCAL search_path TO tenant, public`)
			})

			s.awaitOffset(t, 2, log)
			var rows int
			require.NoError(t, s.admin.Get(&rows, `SELECT count(*) FROM public.inbox_messages`))
			require.Equal(t, 2, rows)
		})
	}
}
