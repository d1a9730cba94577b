//go:build extended

package postgres_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	inboxmiddleware "github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The next function is quoted in docs/adoption-recipes.md#a-library-that-owns-the-router.

// runLibrary must block until the library's router has stopped, and stop it when ctx is canceled.
func runBoth(ctx context.Context, r *router.Router, runLibrary func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stopped := make(chan error, 2)
	go func() { stopped <- r.Run(ctx) }()
	go func() { stopped <- runLibrary(ctx) }()
	err := <-stopped
	cancel() // the service must not continue with only some of its handlers
	return errors.Join(err, <-stopped)
}

// libraryRouter returns a router with a company library's middlewares and one handler.
func libraryRouter(t *testing.T, subscriber message.Subscriber, handle message.NoPublishHandlerFunc) *message.Router {
	plain, err := message.NewRouter(message.RouterConfig{}, watermill.NopLogger{})
	require.NoError(t, err)
	poison, err := middleware.PoisonQueue(&fake.Publisher{}, "poison")
	require.NoError(t, err)
	plain.AddMiddleware(middleware.InstantAck, poison, middleware.Retry{MaxRetries: 1}.Middleware, middleware.Recoverer)
	plain.AddNoPublisherHandler("remaining", "orders", subscriber, handle)
	return plain
}

func TestLibraryRecipeRunsBothRouters(t *testing.T) {
	t.Parallel()

	db := fixture.NewPostgres(t)
	broker := make(fake.Sink, 3)
	remaining := fake.NewQueue(1, 2)
	moved := fake.NewQueue(1, 2)
	var remainingRuns, movedRuns atomic.Int32
	plain := libraryRouter(t, remaining, func(*message.Message) error { remainingRuns.Add(1); return nil })

	r, _ := strictRouter(t, uow.New(uow.SQL(db.DB), dialect.Postgres), broker, watermill.NopLogger{})
	r.AddHandler("moved", "orders", moved, "billed", nil, func(msg *message.Message) ([]*message.Message, error) {
		err := fixture.Effect(msg, "moved")
		if movedRuns.Add(1) == 1 {
			panic("the first run fails")
		}
		return message.Messages{message.NewMessage("billed", msg.Payload)}, err
	})

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	ended := inBackground(func() error { return runBoth(ctx, r, plain.Run) })
	remaining.Send(fixture.ID(0), fixture.ID(0))
	moved.Send(fixture.ID(0), fixture.ID(0))
	require.Equal(t, "billed", testutil.Receive(t, "the published message", broker).UUID)
	testutil.EventuallyNoError(t, "both deliveries on each router", func() error {
		runs := remainingRuns.Load()
		acks := moved.Acks()
		if runs != 2 || acks != 2 {
			return fmt.Errorf("the remaining handler has run %d times, and the moved one has acked %d times", runs, acks)
		}
		return nil
	})

	cancel()
	require.NoError(t, testutil.Receive(t, "the end of both routers", ended))
	require.True(t, plain.IsClosed())
	require.True(t, r.IsClosed())

	fixture.RequireOnce(t, db, "moved", 1)
}

func TestLibraryRecipeStopsWhenEitherRouterFails(t *testing.T) {
	t.Parallel()
	db := fixture.NewPostgres(t)
	errLibrary := errors.New("the library failed")
	newRouter := func() *router.Router {
		r, _ := strictRouter(t, uow.New(uow.SQL(db.DB), dialect.Postgres), fake.Forbidden(t), watermill.NopLogger{})
		return r
	}
	require.ErrorContains(t, newRouter().Router.Run(t.Context()), "call Run on the router that router.New returned")

	r := newRouter()
	err := testutil.Receive(t, "the end of both routers", inBackground(func() error {
		return runBoth(t.Context(), r, func(context.Context) error { <-r.Running(); return errLibrary })
	}))
	require.ErrorIs(t, err, errLibrary)
	require.True(t, r.IsClosed())

	db.MustExec(`DROP TABLE inbox_messages`)
	r = newRouter()
	plain := libraryRouter(t, fake.NewQueue(1, 1), func(*message.Message) error { return nil })
	err = testutil.Receive(t, "the end of both routers", inBackground(func() error {
		return runBoth(t.Context(), r, func(ctx context.Context) error { return errors.Join(plain.Run(ctx), errLibrary) })
	}))
	require.ErrorContains(t, err, "inbox_messages")
	require.ErrorIs(t, err, errLibrary, "runBoth waits for the library")
}

// The broker never redelivers an acked message, so the chain's dead letter is its only copy.
func TestLibraryRecipeKeepsAMessageThatFailsAfterInstantAck(t *testing.T) {
	t.Parallel()

	db := fixture.NewPostgres(t)
	store := inboxstore.New(uow.New(uow.SQL(db.DB), dialect.Postgres))
	chain, err := inboxmiddleware.Chain(inboxmiddleware.ChainConfig{Inbox: store})
	require.NoError(t, err)

	subscriber := fake.Prefetched(fixture.Delivery(t.Context(), 0))
	plain := libraryRouter(t, subscriber, func(*message.Message) error { return errors.New("the handler failed") })
	plain.AddMiddleware(chain...)

	running, err := testutil.Start(t.Context(), plain)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, running.Wait()) })

	var dead []inboxstore.DeadRow
	testutil.EventuallyNoError(t, "the dead letter", func() (err error) {
		dead, err = store.ListDead(t.Context(), inboxstore.DeadFilter{})
		if err == nil && len(dead) == 0 {
			return errors.New("no message is dead")
		}
		return err
	})

	require.Len(t, dead, 1)
	require.Contains(t, dead[0].LastError, "acked before it was handled")
}
