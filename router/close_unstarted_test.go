package router_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// rejectsLate fails to subscribe to the topic "late".
type rejectsLate struct{ message.Subscriber }

func (s rejectsLate) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if topic == "late" {
		return nil, errPlanned
	}
	return s.Subscriber.Subscribe(ctx, topic)
}

func TestCloseDoesNotWaitForAHandlerThatNeverStarted(t *testing.T) {
	add := func(b *bench) { b.AddConsumerHandler("late", "late", rejectsLate{b.broker}, nothing) }
	for name, test := range map[string]struct {
		alone, cancel bool
		late          func(*testing.T, *bench)
	}{
		"Close":            {},
		"canceled context": {cancel: true},
		"the only handler": {alone: true},
		"embedded router":  {late: func(_ *testing.T, b *bench) { b.Router.Router.AddNoPublisherHandler("late", "late", b.broker, nothing) }},
		"rejected by a decorator": {late: func(t *testing.T, b *bench) {
			add(b)
			require.ErrorIs(t, b.RunHandlers(t.Context()), errPlanned)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			if test.late != nil {
				b.AddSubscriberDecorators(func(s message.Subscriber) (message.Subscriber, error) { return rejectsLate{s}, nil })
			}
			if !test.alone {
				b.AddConsumerHandler("first", "in", b.subscriber(), nothing)
			}

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			stopped := b.start(t, ctx)
			if test.late != nil {
				test.late(t, b)
			} else {
				add(b)
			}

			if test.cancel {
				cancel()
			} else {
				require.NoError(t, b.Close())
			}

			require.NoError(t, stopped())
			require.False(t, b.log.Has("error"), b.log)
			require.ErrorIs(t, b.RunHandlers(t.Context()), router.ErrUsed)
		})
	}
}

func TestRunningHandlerMayAddAHandlerDuringClose(t *testing.T) {
	b := newBench(t)
	running := make(chan struct{})
	result := make(chan error, 1)
	b.AddConsumerHandler("first", "in", b.subscriber(), func(*message.Message) error {
		close(running)
		for !b.log.Has("info", "Closing router") {
			time.Sleep(time.Millisecond)
		}

		late := b.AddConsumerHandler("late", "late", b.subscriber(), nothing)
		err := b.RunHandlers(t.Context())
		<-late.Stopped()
		result <- err

		return nil
	})

	stopped := b.start(t, t.Context())
	b.publish(t, "in", "1")
	receive(t, running)
	require.NoError(t, b.Close())
	require.ErrorIs(t, receive(t, result), router.ErrUsed)

	require.NoError(t, stopped())
	require.False(t, b.log.Has("error"), b.log)
}

func TestCloseWhileHandlersAreAdded(t *testing.T) {
	b := newBench(t)
	stopped := b.start(t, t.Context())

	var stop atomic.Bool
	added := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; !stop.Load() && i < 2000; i++ {
			b.AddConsumerHandler(fmt.Sprint("h", i), "in", b.subscriber(), nothing)
			if i == 10 {
				close(added)
			}
		}
	}()

	receive(t, added)
	require.NoError(t, b.Close())
	stop.Store(true)
	receive(t, done)

	require.NoError(t, stopped())
	require.False(t, b.log.Has("error", "router_close_timed_out"))
}
