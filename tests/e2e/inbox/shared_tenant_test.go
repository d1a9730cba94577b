//go:build extended

package inbox_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func TestF5_OutputThatIsInsertedTogetherKeepsItsTenants(t *testing.T) {
	admin, dsn := fixture.OpenPostgresDSN(t)
	routed := routedContext(t)
	synctest.Test(t, func(t *testing.T) {
		db := fixture.PQPrepared.Open(t, dsn, 1)
		backend.Of(db.Work).Forwards()
		f := &outputFixture{t: t, admin: admin, routed: routed, db: db, outbox: outboxstore.New(db.Work)}
		f.tenants = func(msg *message.Message) (tenant, key string) {
			return map[string]string{"a": "A", "d": "D"}[msg.UUID], ""
		}
		require.Empty(t, f.handler(func(msg *message.Message) ([]*message.Message, error) {
			return message.Messages{message.NewMessage(msg.UUID, nil)}, nil
		})("a b d"))
		require.Equal(t, "3", f.inserts())
		require.Equal(t, "a:A b: d:D", f.column(`SELECT message_id || ':' || tenant_id FROM outbox_messages ORDER BY seq`))

		time.Sleep(time.Minute) // lets the notification goroutine exit
	})
}
