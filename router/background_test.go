package router_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// countingInbox returns the row counts in found from successive purges, and sends each count to purged.
type countingInbox struct {
	*inboxstore.Store
	found  []int64
	purged chan int64
}

func (c *countingInbox) Purge(context.Context, inboxstore.Retention, int) (int64, error) {
	n := int64(0)
	if len(c.found) > 0 {
		n = c.found[0]
		c.found = c.found[1:]
	}
	c.purged <- n
	return n, nil
}

// A18: the purge runs only after a period, and continues while its chunks are full. It does not run when the inbox is
// off.
func TestA18_PurgeRunsInChunksWhereTheInboxIsOn(t *testing.T) {
	t.Run("inbox on", func(t *testing.T) { synctest.Test(t, purgeRunsInChunks) })
	t.Run("inbox off", func(t *testing.T) { synctest.Test(t, purgeDoesNotRun) })
}

func purgeRunsInChunks(t *testing.T) {
	var inbox *countingInbox
	b := newBench(t, func(c *router.Config) {
		inbox = &countingInbox{
			Store:  c.Inbox.(*inboxstore.Store),
			found:  []int64{10, 10, 3},
			purged: make(chan int64),
		}
		c.Inbox = inbox
		c.Retention = router.Retention{Every: time.Minute, Chunk: 10}
	})

	stop := testutil.Run(t, b)
	for _, run := range [][]int64{{10, 10, 3}, {0}} {
		for i, want := range run {
			start := time.Now()
			require.Equal(t, want, <-inbox.purged)

			waited := time.Since(start)
			require.Equal(t, i == 0, waited >= 30*time.Second, "chunk %d of %v came after %v", i, run, waited)
		}
	}

	purged := inbox.purged
	go func() { // a purge may be under way
		for range purged {
			continue
		}
	}()

	stop()
	close(purged)
}

func purgeDoesNotRun(t *testing.T) {
	b := newBench(t, func(c *router.Config) {
		c.Inbox = &countingInbox{Store: c.Inbox.(*inboxstore.Store)} // a purge would block indefinitely
		c.EnableInbox = router.Off
		c.Retention = router.Retention{Every: time.Minute}
	})

	testutil.Run(t, b)
	time.Sleep(10 * time.Minute)
}

// C10: a panic in the publisher stops the router and propagates to the caller of Run.
func TestC10_PublisherPanicEndsTheRouter(t *testing.T) {
	b := newBench(t, func(c *router.Config) {
		c.Publisher = &fake.Publisher{Before: func(*message.Message) error { panic("publisher") }}
	})

	panicked := make(chan any, 1)
	go func() {
		defer func() { panicked <- recover() }()
		_ = b.Run(t.Context())
	}()
	testutil.AwaitRunning(t, b, nil)

	require.NoError(t, b.cfg.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
		return b.outbox.Publisher().Publish("out", message.NewMessageWithContext(ctx, "1", nil))
	}))
	require.Contains(t, testutil.Receive(t, "the panic of Run", panicked), "publisher")
}

// A10, C9: returned messages go through the outbox to the forwarder's publisher.
func TestA10_C9_ReturnedMessagesAreForwarded(t *testing.T) {
	b := newBench(t)
	b.AddHandler("first", "in", b.subscriber(), "out", nil, message.PassthroughHandler)

	got := make(chan string, 1)
	b.AddConsumerHandler("second", "out", b.subscriber(), sendIDTo(got))

	stop := testutil.Run(t, b)
	b.publish(t, "in", "1")
	require.Equal(t, "1", testutil.Receive(t, "a handled message", got))

	stop()
	require.True(t, b.handled(t, "first", "1"))
}
