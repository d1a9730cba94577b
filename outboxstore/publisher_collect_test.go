package outboxstore_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/db/txmark"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// stagingContext calls stage when a publisher first searches it for a transaction.
type stagingContext struct {
	context.Context
	stage func()
}

func (c *stagingContext) Value(key any) any {
	value := c.Context.Value(key)
	if stage := c.stage; stage != nil && key == (txmark.TransactionsKey{}) {
		c.stage = nil
		stage()
	}
	return value
}

// A leased handler can return after Publish has checked a message, and before it has buffered that message.
func TestC1_PublishFailsIfItsBufferClosesMeanwhile(t *testing.T) {
	work := testdb.New(t).Work
	outbox := outboxstore.New(work)
	collecting, collected := storeapi.OutboxOf(outbox).Collect(t.Context())
	other, _ := storeapi.OutboxOf(outbox).Collect(t.Context())
	closing := &stagingContext{Context: other, stage: func() { require.NoError(t, work.Do(t.Context(), collected.Insert)) }}
	late := message.NewMessageWithContext(collecting, "late", nil)
	next := message.NewMessageWithContext(closing, "next", nil)

	err := outbox.Publisher().Publish("t", late, next)
	require.ErrorIs(t, err, uow.ErrEnded)
}
