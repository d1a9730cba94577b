package outboxstore_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/conn/txmark"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// staging calls stage when a publisher first searches it for a transaction.
type staging struct {
	context.Context
	stage func()
}

func (c *staging) Value(key any) any {
	value := c.Context.Value(key)
	if stage := c.stage; stage != nil && key == (txmark.TransactionsKey{}) {
		c.stage = nil
		stage()
	}
	return value
}

// A leased handler can return after Publish has checked a message, and before it has buffered that message.
func TestC1_PublishFailsIfItsBufferClosesMeanwhile(t *testing.T) {
	work := uow.NewMemory()
	outbox := outboxstore.NewMemory(work)
	collecting, stage := outbox.Collect(t.Context())
	other, _ := outbox.Collect(t.Context())
	closing := &staging{other, func() { require.NoError(t, work.Do(t.Context(), stage)) }}

	err := outbox.Publisher().Publish("t", message.NewMessageWithContext(collecting, "late", nil), message.NewMessageWithContext(closing, "next", nil))
	require.ErrorIs(t, err, uow.ErrEnded)
}
