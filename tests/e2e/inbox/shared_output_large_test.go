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

// A21, C1: a shared transaction does not copy the payloads that fill its buffer. If a handler reuses the
// memory of a payload, each message is still stored as it was returned.
func TestA21_C1_LargeOutputIsStoredAsReturned(t *testing.T) {
	admin, dsn := fixture.OpenPostgresDSN(t)
	routed := routedContext(t)
	synctest.Test(t, func(t *testing.T) {
		db := fixture.PQPrepared.Open(t, dsn, 1)
		backend.Of(db.Work).Forwards()

		f := &outputFixture{t: t, admin: admin, routed: routed, db: db, outbox: outboxstore.New(db.Work)}
		payload := make([]byte, 1<<20)
		deliver := f.handler(func(msg *message.Message) ([]*message.Message, error) {
			payload[len(payload)-1] = msg.UUID[0]
			return message.Messages{message.NewMessage(msg.UUID, payload)}, nil
		})

		require.Empty(t, deliver("a b d e f g"))
		require.Equal(t, 6, f.runs)
		require.Equal(t, "3 1 2", f.inserts(), "the fourth payload fills the buffer, and exceeds the limit of one statement")
		require.Equal(t, "aa bb dd ee ff gg", f.column(`SELECT message_id || chr(get_byte(payload, length(payload) - 1)) FROM outbox_messages ORDER BY seq`))

		time.Sleep(time.Minute) // lets the notification goroutine exit
	})
}
