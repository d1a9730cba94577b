package middleware_test

import (
	"context"
	"strconv"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/pipeline"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/stagetest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// BenchmarkDelivery measures the overhead of the middlewares. "no-op" measures only the chain, and "sqlite" adds
// the store and its transactions.
func BenchmarkDelivery(b *testing.B) {
	sqlite := inboxstore.New(testdb.New(b).Work)
	for _, store := range []struct {
		name  string
		work  *uow.UnitOfWork
		fresh middleware.InboxStore
		again middleware.InboxStore
	}{
		{
			name: "no-op", work: fake.NewUnitOfWork(),
			fresh: stagetest.FixedResultStore{Outcome: inbox.Fresh}, again: stagetest.FixedResultStore{Outcome: inbox.Duplicate},
		},
		{name: "sqlite", work: sqlite.UnitOfWork(), fresh: sqlite, again: sqlite},
	} {
		b.Run(store.name+"/fresh", func(b *testing.B) {
			handler := stagetest.Benchmarked(store.work, store.fresh)
			messages := make([]*message.Message, b.N)
			for i := range messages {
				messages[i] = message.NewMessage(strconv.Itoa(b.N)+"-"+strconv.Itoa(i), nil)
			}

			b.ReportAllocs()
			b.ResetTimer()

			for _, msg := range messages {
				deliverBenchmarked(b, handler, msg)
			}
		})

		b.Run(store.name+"/duplicate", func(b *testing.B) {
			handler := stagetest.Benchmarked(store.work, store.again)
			msg := message.NewMessage("m", nil)
			deliverBenchmarked(b, handler, msg)

			b.ReportAllocs()
			for b.Loop() {
				deliverBenchmarked(b, handler, msg)
			}
		})
	}
}

func deliverBenchmarked(b *testing.B, handler message.HandlerFunc, msg *message.Message) {
	msg.SetContext(context.Background())
	if _, err := handler(msg); err != nil {
		require.NoError(b, err)
	}
}

// BenchmarkChain runs all stages with a new goroutine per message, as Watermill does. It shows the
// gain of growStack in package pipeline.
func BenchmarkChain(b *testing.B) {
	chain, err := middleware.Chain(middleware.ChainConfig{
		Inbox:       stagetest.NewFreshStore(fake.NewUnitOfWork()),
		InboxConfig: stagetest.FixedConsumer,
	})
	require.NoError(b, err)

	handler := pipeline.Wrap(func(*message.Message) ([]*message.Message, error) { return nil, nil }, chain)
	result := make(chan error)
	for i := 0; b.Loop(); i++ {
		go func() {
			_, err := handler(message.NewMessage(strconv.Itoa(i), nil))
			result <- err
		}()

		if err := <-result; err != nil {
			b.Fatal(err)
		}
	}
}
