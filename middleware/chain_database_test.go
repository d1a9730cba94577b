package middleware_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestF7_ChainHoldsDeliveriesUntilItsTablesPassTheCheck(t *testing.T) {
	for _, table := range []string{"inbox_failures", "outbox_messages"} {
		t.Run(table, func(t *testing.T) {
			b := stagetest.NewBench(t)
			b.RenameTable(t, table, "hidden")
			withOutbox := func(cfg *middleware.ChainConfig) { cfg.Outbox = outboxstore.New(b.Work) }
			s := stagetest.StartRouter(t, stagetest.WriteEffect, b.FullChain(t, withOutbox)...)

			held := message.Messages{message.NewMessage("a", nil), message.NewMessage("b", nil)}
			for _, msg := range held {
				s.Subscription <- msg
			}
			b.AwaitFailedCheck(t, table)
			b.RequireEffects(t)

			b.RenameTable(t, "hidden", table)
			for _, msg := range held {
				testutil.Receive(t, "the ack", msg.Acked())
			}
			require.ElementsMatch(t, held.IDs(), b.Column(t, "SELECT name FROM effects"))
		})
	}
}

func TestF7_DeliveryThatAChainHoldsSpendsNoAttempt(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	b.RenameTable(t, "outbox_messages", "hidden")
	closing := make(chan struct{})
	b.TxConfig.Closing = closing
	handler := pipeline.Wrap(stagetest.WithoutOutput(stagetest.MustNotRun(t)), stagetest.AsChain(t, b))

	result := make(chan error, 1)
	go func() {
		_, err := handler(message.NewMessageWithContext(t.Context(), "m", nil))
		result <- err
	}()
	b.AwaitFailedCheck(t, "outbox_messages")
	close(closing)

	require.ErrorIs(t, testutil.Receive(t, "the end of the delivery", result), inbox.ErrInterrupted)
	require.Empty(t, b.Column(t, "SELECT message_id FROM inbox_failures"))
}

// Most subscribers cancel a message's context after its ack.
func TestA28_AckedMessageIsKeptIfItsWaitForTheCheckIsCanceled(t *testing.T) {
	b := stagetest.NewBench(t)
	b.Config.Consumer = stagetest.ConsumerNamed("consumer")
	b.RenameTable(t, "outbox_messages", "hidden")
	handler := pipeline.Wrap(stagetest.WithoutOutput(stagetest.MustNotRun(t)), stagetest.AsChain(t, b))

	ctx, cancel := context.WithCancel(t.Context())
	msg := message.NewMessageWithContext(ctx, "m", nil)
	msg.Ack()
	cancel()

	_, err := handler(msg)

	require.ErrorIs(t, err, inbox.ErrInterrupted)
	require.Len(t, b.DeadRows(t), 1)
}

// checkCounter counts the calls of Check.
type checkCounter struct {
	*inboxstore.Store
	calls *int
}

func (c checkCounter) Check(ctx context.Context) error {
	*c.calls++
	return c.Store.Check(ctx)
}

func TestF7_ChainChecksItsDatabaseOnce(t *testing.T) {
	b := stagetest.NewBench(t)
	calls := 0
	chain := b.FullChain(t, func(cfg *middleware.ChainConfig) { cfg.Inbox = checkCounter{Store: b.Store, calls: &calls} })
	require.Zero(t, calls)

	s := stagetest.StartRouter(t, stagetest.WriteEffect, chain...)
	s.RequireAcked(t, "a")
	s.RequireAcked(t, "b")

	require.Equal(t, 1, calls)
}
