package stagetest

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/inboxkey"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/tracing"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// ReplayAndDrain replays the dead messages through handler, and waits until the inbox stores no unfinished message.
func (b *Bench) ReplayAndDrain(t *testing.T, handler message.NoPublishHandlerFunc, middlewares []message.HandlerMiddleware) {
	_, err := b.Store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)

	b.DeliverStored(t, handler, middlewares)
	testutil.Eventually(t, "the replays", func() bool { return b.Column(t, `SELECT seq FROM inbox_stored`) == nil })
}

// DeliverStored starts a router that delivers the consumer's stored messages.
func (b *Bench) DeliverStored(t *testing.T, handler message.NoPublishHandlerFunc, middlewares []message.HandlerMiddleware) {
	stored, err := inboxstore.NewSubscriber(b.Store, inboxstore.SubscriberConfig{Consumer: "consumer"})
	require.NoError(t, err)
	CloseAtCleanup(t, stored)

	r, err := message.NewRouter(message.RouterConfig{CloseTimeout: LongWait}, nil)
	require.NoError(t, err)
	r.AddMiddleware(middlewares...)
	r.AddConsumerHandler("stored", "topic", stored, handler)
	testutil.Run(t, r)
}

// WithAttempts wraps handler in a chain that retries it and counts its failed deliveries.
func (b *Bench) WithAttempts(cfg middleware.AttemptsConfig, handler message.NoPublishHandlerFunc) message.HandlerFunc {
	b.Config.Consumer = ConsumerNamed("consumer")
	cfg.InboxConfig = b.Config
	retry := wm.Retry{MaxRetries: 2, ShouldRetry: middleware.ShouldRetry}
	return middleware.Attempts(b.Store, cfg)(retry.Middleware(failure.Recover(b.WithInbox(WithoutOutput(handler)))))
}

// RenameTable renames a table of the database.
func (b *Bench) RenameTable(t *testing.T, from, to string) {
	_, err := b.DB.Exec("ALTER TABLE " + from + " RENAME TO " + to)
	require.NoError(t, err)
}

// Chain returns outer followed by the UnitOfWork and Inbox middlewares.
func (b *Bench) Chain(outer ...message.HandlerMiddleware) []message.HandlerMiddleware {
	return append(outer, middleware.UnitOfWork(b.Work, b.TxConfig), middleware.Inbox(b.Store, b.Config))
}

// Join makes deliveries join tx, and counts the calls of Abandon in abandoned.
func (b *Bench) Join(tx any, abandoned *int) {
	b.TxConfig.Joiner = func(context.Context) (uow.Joined, bool) {
		return uow.Joined{Tx: tx, Abandon: func() error { *abandoned++; return nil }}, true
	}
}

// WithLease wraps handler in the Leased middleware, with the bench's lease and outbox.
func (b *Bench) WithLease(handler message.HandlerFunc) message.HandlerFunc {
	b.Config.Consumer = ConsumerNamed("consumer")
	return middleware.Leased(b.Work, b.Store, middleware.LeasedConfig{
		Lease:      func(*message.Message) time.Duration { return b.Lease },
		Inbox:      b.Config,
		UnitOfWork: b.TxConfig,
		Outbox:     b.outbox,
	})(handler)
}

// UseOutbox creates an outbox for the output of leased handlers.
func (b *Bench) UseOutbox() *outboxstore.Store {
	outbox := outboxstore.New(b.Work)
	b.outbox = outbox
	return outbox
}

// AsChain returns a chain around the application's middlewares, with an outbox and a [ForbiddenHook].
func AsChain(t *testing.T, b *Bench, application ...message.HandlerMiddleware) []message.HandlerMiddleware {
	return b.FullChain(t, func(cfg *middleware.ChainConfig) {
		cfg.Application = application
		cfg.Outbox = outboxstore.New(b.Work)
		cfg.OnDead = ForbiddenHook(t)
		cfg.Policy.Pauses = []time.Duration{}
	})
}

// Benchmarked returns an empty handler behind tracing.Spans, UnitOfWork and Inbox.
func Benchmarked(work *uow.UnitOfWork, store middleware.InboxStore) message.HandlerFunc {
	cfg := FixedConsumer
	once := middleware.Inbox(store, cfg)
	handler := func(*message.Message) ([]*message.Message, error) { return nil, nil }
	return tracing.Spans(inboxkey.Config(cfg))(middleware.UnitOfWork(work, middleware.UnitOfWorkConfig{})(once(handler)))
}
