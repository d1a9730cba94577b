//go:build extended

package inbox_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestC5_DelayInAContextIsStored(t *testing.T) {
	db, _ := fixture.OpenPostgresDSN(t)
	work := uow.New(uow.SQLX(db), dialect.Postgres)
	outbox := outboxstore.New(work)
	later := delay.WithContext(t.Context(), delay.For(time.Hour))
	stored, err := inboxstore.NewPublisher(inboxstore.New(work), inboxstore.PublisherConfig{Own: true})
	require.NoError(t, err)

	for _, publisher := range []message.Publisher{outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true}), stored} {
		require.NoError(t, publisher.Publish("t", message.NewMessageWithContext(later, "later", nil), message.NewMessage("now", nil)))
	}

	_, err = outbox.AppendOwn(later, outboxstore.Envelope{Topic: "t", Message: message.NewMessage("appended", nil)})
	require.NoError(t, err)

	for table, want := range map[string][]int{"outbox_messages": {1, 0, 1}, "inbox_stored": {1, 0}} {
		var hours []int
		require.NoError(t, db.Select(&hours, `SELECT round(extract(epoch FROM due_at - now()) / 3600)::int FROM `+table+` ORDER BY seq`))
		require.Equal(t, want, hours, table)
	}
}

func TestA21_C5_DelayedOutputIsInsertedTogether(t *testing.T) {
	admin, dsn := fixture.OpenPostgresDSN(t)

	// The bubble's clock starts in 2000, so the server's year tells a message without a delay.
	until := func(ctx context.Context, year int) context.Context {
		return delay.WithContext(ctx, delay.Until(time.Date(year, time.June, 1, 0, 0, 0, 0, time.UTC)))
	}
	routed := until(routedContext(t), 2200) // not inherited by a message with another context
	synctest.Test(t, func(t *testing.T) {
		db := fixture.PQPrepared.Open(t, dsn, 1)
		backend.Of(db.Work).Forwards()

		f := &outputFixture{t: t, admin: admin, routed: routed, db: db, outbox: outboxstore.New(db.Work)}
		require.Empty(t, f.handler(func(msg *message.Message) ([]*message.Message, error) {
			if msg.UUID == "later" {
				return message.Messages{message.NewMessageWithContext(until(msg.Context(), 2100), msg.UUID, nil)}, nil
			}
			return returnsEvent(msg)
		})("a later b"))

		require.Equal(t, "3", f.inserts())
		require.Equal(t, "now 2100 now", f.column(`SELECT CASE WHEN due_at <= now() THEN 'now' ELSE to_char(due_at, 'YYYY') END FROM outbox_messages ORDER BY seq`))

		time.Sleep(time.Minute) // lets the notification goroutine exit
	})
}
