package router_test

import (
	"context"
	"errors"
	"strconv"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// A5: a handler's middleware runs outside the inbox, even if the handler is added to the running embedded router,
// as cqrs processors do. An error that the middleware swallows must not mark the message as processed.
func TestA5_MiddlewaresOfHandlersThatComeLate(t *testing.T) {
	poison := make(fake.Sink, 2)
	b := newBench(t)
	b.AddConsumerHandler("first", "other", b.subscriber(), doNothing)

	testutil.Run(t, b)

	queue, err := wm.PoisonQueue(poison, "poison")
	require.NoError(t, err)

	for _, name := range []string{"late", "later"} {
		b.Router.Router.AddNoPublisherHandler(name, name, b.subscriber(), alwaysFail).AddMiddleware(queue)
		require.NoError(t, b.RunHandlers(t.Context()))
	}

	for _, name := range []string{"late", "later"} {
		b.publish(t, name, "1")
		testutil.Receive(t, "the message on the poison topic", poison)
		require.False(t, b.handled(t, name, "1"), "its replay would be skipped")
	}
}

// B6: if Watermill hides the subscriber of an embedded handler, the router warns at startup and still deduplicates.
// Configure fixes it.
func TestB6_HandlerThatTheRouterDoesNotKnow(t *testing.T) {
	b := newBench(t)
	b.HideSubscribers()
	handled := make(chan struct{}, 1)
	handler := func(*message.Message) error {
		handled <- struct{}{}
		return nil
	}
	b.Router.Router.AddNoPublisherHandler("unknown", "a", b.subscriber(), handler)
	subscriber := router.Configure(b.subscriber(), router.SubscriberConfig{})
	b.Router.Router.AddNoPublisherHandler("known", "b", subscriber, handler)

	stop := testutil.Run(t, b)
	const warning = "WARNING: this version of Watermill hides a handler"
	require.Equal(t, 1, b.log.Count("error", warning, "router.Configure", "topic=a"), "%s", b.log)

	for i, topic := range []string{"a", "b", "a"} {
		b.publish(t, topic, strconv.Itoa(i))
		testutil.Receive(t, "a handled message", handled)
	}

	stop()
	require.Equal(t, 1, b.log.Count("error", warning), "%s", b.log)
	require.Equal(t, 1, b.log.Count("info", "Handler plan", "consumer=unknown", "on_failure=nack"), "%s", b.log)
	require.Equal(t, 1, b.log.Count("info", "Handler plan", "consumer=known", "stored_messages=true"), "%s", b.log)
	require.True(t, b.handled(t, "unknown", "2"))
}

// D5: both Close and cancellation stop a router whose startup is blocked in Subscribe.
func TestD5_EndWhileSubscribing(t *testing.T) {
	for name, byClose := range map[string]bool{"context": false, "Close": true} {
		t.Run(name, func(t *testing.T) {
			asked := make(chan struct{})
			closed := make(chan struct{})
			unresponsive := fake.SubscriberFunc(func(ctx context.Context, _ string) (<-chan *message.Message, error) {
				close(asked)
				<-closed // ignores ctx, as if the broker did not respond
				return nil, ctx.Err()
			})
			s := fake.WithClose(unresponsive, func() error {
				close(closed)
				return nil
			})

			b := newBench(t)
			b.AddConsumerHandler("h", "in", s, doNothing)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			ended := make(chan error, 1)
			go func() { ended <- b.Run(ctx) }()
			testutil.Receive(t, "the call of Subscribe", asked)

			if byClose {
				go func() { _ = b.Close() }()
			} else {
				cancel()
			}

			require.NoError(t, testutil.Receive(t, "the result of Run", ended))
		})
	}
}

// In Watermill's decorators and SQL subscriber, Close must not run concurrently with Subscribe.
func TestSubscribersAreNotClosedWhileTheySubscribe(t *testing.T) {
	asked := make(chan struct{})
	hasReturned := false
	unguarded := fake.SubscriberFunc(func(ctx context.Context, _ string) (<-chan *message.Message, error) {
		close(asked)
		<-ctx.Done()
		hasReturned = true
		return nil, ctx.Err()
	})
	s := fake.WithClose(unguarded, func() error {
		if !hasReturned {
			return errors.New("closed while it subscribes")
		}
		return nil
	})

	b := newBench(t)
	b.AddConsumerHandler("h", "in", s, doNothing)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	ended := make(chan error, 1)
	go func() { ended <- b.Run(ctx) }()
	testutil.Receive(t, "the call of Subscribe", asked)
	cancel()

	require.NoError(t, testutil.Receive(t, "the result of Run", ended))
	require.False(t, b.log.Has("error", "closed while it subscribes"), b.log)
}
