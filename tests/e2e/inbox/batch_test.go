package inbox_test

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// arrangement puts the library's middlewares around a handler, without a router.
type arrangement struct {
	name string
	once func(work *uow.UnitOfWork, cfg middleware.UnitOfWorkConfig, handler message.NoPublishHandlerFunc) message.HandlerFunc
}

// The guarantees must hold for messages that are handled individually, in batches, or in shared transactions.
var arrangements = []arrangement{{"singly", fixture.InboxHandler}, {"in batches", onceInBatches}, {"sharing transactions", onceSharing}}

var racer = middleware.InboxConfig{Consumer: func(*message.Message) string { return "racer" }}

// onceInBatches is like fixture.InboxHandler, but simulates three competing processes with batch handlers.
func onceInBatches(work *uow.UnitOfWork, cfg middleware.UnitOfWorkConfig, handler message.NoPublishHandlerFunc) message.HandlerFunc {
	return compete(func() message.HandlerFunc {
		return middleware.Batch(work, inboxstore.New(work), middleware.BatchConfig{MaxMessages: 5, UnitOfWork: cfg, Inbox: racer},
			func(_ context.Context, messages []*message.Message) ([]*message.Message, error) {
				for _, msg := range messages {
					if err := handler(msg); err != nil {
						return nil, err
					}
				}
				return nil, nil
			})
	})
}

// onceSharing is like fixture.InboxHandler, but simulates three competing processes with shared transactions.
func onceSharing(work *uow.UnitOfWork, cfg middleware.UnitOfWorkConfig, handler message.NoPublishHandlerFunc) message.HandlerFunc {
	return compete(func() message.HandlerFunc {
		share := middleware.Shared(work, inboxstore.New(work), middleware.SharedConfig{MaxMessages: 5, UnitOfWork: cfg, Inbox: racer})
		return share(func(msg *message.Message) ([]*message.Message, error) { return nil, handler(msg) })
	})
}

func compete(process func() message.HandlerFunc) message.HandlerFunc {
	processes := []message.HandlerFunc{process(), process(), process()}
	var next atomic.Uint64
	return func(msg *message.Message) ([]*message.Message, error) {
		return processes[next.Add(1)%uint64(len(processes))](msg)
	}
}

// A5: after a statement fails, Postgres rejects the rest of the transaction, so a batch handler may report errors for
// all later messages too. Only the first counts as failed.
func TestA5_RefusedStatementsAccuseNobody(t *testing.T) {
	for _, a := range []fixture.Driver{fixture.PQPrepared, fixture.PgxNative} {
		t.Run(a.Name, func(t *testing.T) {
			const messages, poison = 6, 2
			direct, dsn := fixture.OpenPostgresDSN(t)
			_, err := direct.Exec(`ALTER TABLE effects ADD CHECK (message_id <> '` + fixture.ID(poison) + `')`)
			require.NoError(t, err)

			db := a.Open(t, dsn, 1)
			handler := middleware.Batch(db.Work, inboxstore.New(db.Work), middleware.BatchConfig{
				MaxMessages: messages, Wait: fixture.Timeout,
				Inbox: middleware.InboxConfig{Consumer: func(*message.Message) string { return "racer" }},
			}, func(_ context.Context, batch []*message.Message) ([]*message.Message, error) {
				failed := middleware.BatchError{}
				for i, msg := range batch {
					if err := db.Effect(msg.Context(), "racer", msg.UUID); err != nil {
						failed[i] = err
					}
				}

				if len(failed) > 0 {
					return nil, failed
				}

				return nil, nil
			})

			errs := make([]error, messages)
			var all sync.WaitGroup
			for i := range messages {
				all.Go(func() { _, errs[i] = handler(fixture.Delivery(t.Context(), i)) })
			}

			all.Wait()
			require.ErrorContains(t, errs[poison], "check constraint")

			for _, err := range slices.Delete(errs, poison, poison+1) {
				require.NoError(t, err)
			}

			require.Equal(t, messages-1, fixture.Effects(t, direct, "racer"))
		})
	}
}
