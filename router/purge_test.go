package router_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

type purgedInbox struct {
	*inboxstore.Memory
	purges atomic.Int64
}

func (p *purgedInbox) Purge(context.Context, inboxstore.Retention, int) (int64, error) {
	p.purges.Add(1)
	return 0, nil
}

type purgedOutbox struct {
	*outboxstore.Memory
	purges atomic.Int64
}

func (p *purgedOutbox) Purge(context.Context, outboxstore.PurgePolicy) (int64, error) {
	p.purges.Add(1)
	return 0, nil
}

func TestA18_InboxIsPurgedIfOnlyASubscriberEnablesIt(t *testing.T) {
	for _, subscriber := range []router.Switch{router.On, router.Auto} {
		t.Run(subscriber.String(), func(t *testing.T) {
			inbox := &purgedInbox{}
			outbox := &purgedOutbox{}
			b := newBench(t, func(c *router.Config) {
				inbox.Memory = c.Inbox.(*inboxstore.Memory)
				outbox.Memory = c.Outbox.(*outboxstore.Memory)
				c.Inbox = inbox
				c.Outbox = outbox
				c.EnableInbox = router.Off
				c.Retention.Every = time.Millisecond
			})

			b.AddConsumerHandler("billing", "in", router.Configure(b.subscriber(), router.SubscriberConfig{EnableInbox: subscriber}), nothing)
			b.start(t, t.Context())

			if subscriber == router.On {
				require.Eventually(t, func() bool { return inbox.purges.Load() > 0 }, wait, time.Millisecond)
			}

			// The outbox is purged at the same interval.
			target := outbox.purges.Load() + 2
			require.Eventually(t, func() bool { return outbox.purges.Load() >= target }, wait, time.Millisecond)
			require.Equal(t, subscriber == router.On, inbox.purges.Load() > 0)
		})
	}
}

// endlessInbox always has another full chunk.
type endlessInbox struct{ *inboxstore.Memory }

func (endlessInbox) Purge(_ context.Context, _ inboxstore.Retention, limit int) (int64, error) {
	time.Sleep(time.Millisecond)
	return int64(limit), nil
}

func TestC11_LongInboxPurgeDoesNotDelayTheOutbox(t *testing.T) {
	outbox := &purgedOutbox{}
	b := newBench(t, func(c *router.Config) {
		outbox.Memory = c.Outbox.(*outboxstore.Memory)
		c.Inbox = endlessInbox{c.Inbox.(*inboxstore.Memory)}
		c.Outbox = outbox
		c.Retention.Every = time.Millisecond
	})

	b.start(t, t.Context())
	require.Eventually(t, func() bool { return outbox.purges.Load() >= 3 }, wait, time.Millisecond)
}
