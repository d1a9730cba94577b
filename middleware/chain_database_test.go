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
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func (b *bench) renameTable(t *testing.T, from, to string) {
	_, err := b.db.Exec("ALTER TABLE " + from + " RENAME TO " + to)
	require.NoError(t, err)
}

func (b *bench) awaitFailedCheck(t *testing.T, cause string) {
	hasFailed := func() bool { return b.log.Has("error", "database_check_failed", cause) }
	testutil.Eventually(t, "a failed check", hasFailed, testutil.Showing(b.log.String))
}

func TestF7_ChainHoldsDeliveriesUntilItsTablesPassTheCheck(t *testing.T) {
	for _, table := range []string{"inbox_failures", "outbox_messages"} {
		t.Run(table, func(t *testing.T) {
			b := newBench(t)
			b.renameTable(t, table, "hidden")
			withOutbox := func(cfg *middleware.ChainConfig) { cfg.Outbox = outboxstore.New(b.work) }
			s := startRouter(t, writeEffect, b.fullChain(t, withOutbox)...)

			held := message.Messages{message.NewMessage("a", nil), message.NewMessage("b", nil)}
			for _, msg := range held {
				s.Subscription <- msg
			}
			b.awaitFailedCheck(t, table)
			b.requireEffects(t)

			b.renameTable(t, "hidden", table)
			for _, msg := range held {
				testutil.Receive(t, "the ack", msg.Acked())
			}
			require.ElementsMatch(t, held.IDs(), b.column(t, "SELECT name FROM effects"))
		})
	}
}

func TestF7_DeliveryThatAChainHoldsSpendsNoAttempt(t *testing.T) {
	b := newBench(t)
	b.cfg.Consumer = consumerNamed("consumer")
	b.renameTable(t, "outbox_messages", "hidden")
	closing := make(chan struct{})
	b.uowCfg.Closing = closing
	handler := pipeline.Wrap(withoutOutput(mustNotRun(t)), asChain(t, b))

	result := make(chan error, 1)
	go func() {
		_, err := handler(message.NewMessageWithContext(t.Context(), "m", nil))
		result <- err
	}()
	b.awaitFailedCheck(t, "outbox_messages")
	close(closing)

	require.ErrorIs(t, testutil.Receive(t, "the end of the delivery", result), inbox.ErrInterrupted)
	require.Empty(t, b.column(t, "SELECT message_id FROM inbox_failures"))
}

// Most subscribers cancel a message's context after its ack.
func TestA28_AckedMessageIsKeptIfItsWaitForTheCheckIsCanceled(t *testing.T) {
	b := newBench(t)
	b.cfg.Consumer = consumerNamed("consumer")
	b.renameTable(t, "outbox_messages", "hidden")
	handler := pipeline.Wrap(withoutOutput(mustNotRun(t)), asChain(t, b))

	ctx, cancel := context.WithCancel(t.Context())
	msg := message.NewMessageWithContext(ctx, "m", nil)
	msg.Ack()
	cancel()

	_, err := handler(msg)

	require.ErrorIs(t, err, inbox.ErrInterrupted)
	require.Len(t, b.deadRows(t), 1)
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
	b := newBench(t)
	calls := 0
	chain := b.fullChain(t, func(cfg *middleware.ChainConfig) { cfg.Inbox = checkCounter{Store: b.store, calls: &calls} })
	require.Zero(t, calls)

	s := startRouter(t, writeEffect, chain...)
	s.requireAcked(t, "a")
	s.requireAcked(t, "b")

	require.Equal(t, 1, calls)
}
