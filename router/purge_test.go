package router_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// purgedInbox counts its purges.
type purgedInbox struct {
	*inboxstore.Store
	purges atomic.Int64
}

func (p *purgedInbox) Purge(context.Context, inboxstore.Retention, int) (int64, error) {
	p.purges.Add(1)
	return 0, nil
}

// purgedOutbox counts its purges.
type purgedOutbox struct {
	*outboxstore.Store
	purges atomic.Int64
}

func (p *purgedOutbox) Purge(context.Context, outboxstore.PurgePolicy) (int64, error) {
	p.purges.Add(1)
	return 0, nil
}

func (p *purgedOutbox) awaitPurges(t *testing.T, atLeast int64) {
	t.Helper()
	testutil.EventuallyNoError(t, "the purges of the outbox", func() error {
		if got := p.purges.Load(); got < atLeast {
			return fmt.Errorf("got %d, want at least %d", got, atLeast)
		}
		return nil
	})
}

func TestA18_InboxIsPurgedIfOnlyASubscriberEnablesIt(t *testing.T) {
	for _, subscriber := range []router.Switch{router.On, router.Auto} {
		t.Run(subscriber.String(), func(t *testing.T) {
			inbox := &purgedInbox{}
			outbox := &purgedOutbox{}
			b := newBench(t, func(c *router.Config) {
				inbox.Store = c.Inbox.(*inboxstore.Store)
				outbox.Store = c.Outbox.(*outboxstore.Store)
				c.Inbox = inbox
				c.Outbox = outbox
				c.EnableInbox = router.Off
				c.Retention.Every = time.Millisecond
			})

			b.AddConsumerHandler("billing", "in",
				router.Configure(b.subscriber(), router.SubscriberConfig{EnableInbox: subscriber}), doNothing)
			testutil.Run(t, b)
			if subscriber == router.On {
				testutil.Eventually(t, "a purge of the inbox", func() bool { return inbox.purges.Load() > 0 })
			}

			// The outbox is purged at the same interval.
			target := outbox.purges.Load() + 2
			outbox.awaitPurges(t, target)

			require.Equal(t, subscriber == router.On, inbox.purges.Load() > 0)
		})
	}
}

// endlessInbox always has another full chunk.
type endlessInbox struct{ *inboxstore.Store }

func (endlessInbox) Purge(_ context.Context, _ inboxstore.Retention, limit int) (int64, error) {
	time.Sleep(time.Millisecond)
	return int64(limit), nil
}

func TestC11_LongInboxPurgeDoesNotDelayTheOutbox(t *testing.T) {
	outbox := &purgedOutbox{}
	b := newBench(t, func(c *router.Config) {
		outbox.Store = c.Outbox.(*outboxstore.Store)
		c.Inbox = endlessInbox{c.Inbox.(*inboxstore.Store)}
		c.Outbox = outbox
		c.Retention.Every = time.Millisecond
	})

	testutil.Run(t, b)
	outbox.awaitPurges(t, 3)
}
