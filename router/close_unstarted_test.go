package router_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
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
	add := func(b *bench) { b.AddConsumerHandler("late", "late", rejectsLate{b.broker}, doNothing) }
	for name, test := range map[string]struct {
		alone  bool // the router starts without a handler
		cancel bool // instead of calling Close
		late   func(*testing.T, *bench)
	}{
		"Close":            {},
		"canceled context": {cancel: true},
		"the only handler": {alone: true},
		"embedded router": {late: func(_ *testing.T, b *bench) {
			b.Router.Router.AddNoPublisherHandler("late", "late", b.broker, doNothing)
		}},
		"rejected by a decorator": {late: func(t *testing.T, b *bench) {
			add(b)
			require.ErrorIs(t, b.RunHandlers(t.Context()), errPlanned)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			if test.late != nil {
				b.AddSubscriberDecorators(func(s message.Subscriber) (message.Subscriber, error) {
					return rejectsLate{s}, nil
				})
			}
			if !test.alone {
				b.AddConsumerHandler("first", "in", b.subscriber(), doNothing)
			}

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			running, err := testutil.Start(ctx, b)
			require.NoError(t, err)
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

			require.NoError(t, running.Wait())
			require.False(t, b.log.Has("error"), b.log)
			require.ErrorIs(t, b.RunHandlers(t.Context()), router.ErrUsed)
		})
	}
}

func TestRunningHandlerMayAddAHandlerDuringClose(t *testing.T) {
	b := newBench(t)
	started := make(chan struct{})
	result := make(chan error, 1)
	b.AddConsumerHandler("first", "in", b.subscriber(), func(*message.Message) error {
		close(started)
		assert.NoError(t, testutil.Poll("the start of the shutdown", func() error {
			if !b.log.Has("info", "Closing router") {
				return fmt.Errorf("the log has only:\n%s", b.log)
			}
			return nil
		}))

		late := b.AddConsumerHandler("late", "late", b.subscriber(), doNothing)
		err := b.RunHandlers(t.Context())
		<-late.Stopped()
		result <- err

		return nil
	})

	stop := testutil.Run(t, b)
	b.publish(t, "in", "1")
	testutil.Receive(t, "the handler's start", started)
	stop()

	require.ErrorIs(t, testutil.Receive(t, "the result of RunHandlers", result), router.ErrUsed)
	require.False(t, b.log.Has("error"), b.log)
}

func TestCloseWhileHandlersAreAdded(t *testing.T) {
	b := newBench(t)
	stop := testutil.Run(t, b)

	var stopAdding atomic.Bool
	added := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := 0; !stopAdding.Load() && i < 2000; i++ {
			b.AddConsumerHandler(fmt.Sprint("h", i), "in", b.subscriber(), doNothing)
			if i == 10 {
				close(added)
			}
		}
	}()

	testutil.Receive(t, "the first handlers to be added", added)
	stop()

	stopAdding.Store(true)
	testutil.Receive(t, "the last handler to be added", done)
	require.False(t, b.log.Has("error", "router_close_timed_out"))
}
