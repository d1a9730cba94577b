package router_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// redeliveryAware is a subscriber that identifies redeliveries.
type redeliveryAware struct{ fake.Subscriber }

func (redeliveryAware) Redelivered(msg *message.Message) bool {
	return msg.Metadata.Get("again") == "yes"
}

// redeliveryAwareWrapper adds the Redelivered method of redeliveryAware to another subscriber.
type redeliveryAwareWrapper struct{ message.Subscriber }

func (redeliveryAwareWrapper) Redelivered(msg *message.Message) bool {
	return redeliveryAware{}.Redelivered(msg)
}

// countedInbox counts the attempts to insert an inbox row.
type countedInbox struct {
	*inboxstore.Store
	begun *atomic.Int32
}

func (c countedInbox) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	c.begun.Add(1)
	return c.Store.TryBegin(ctx, key)
}

// A4: the subscriber or SubscriberConfig.Redelivered decides whether a message is looked up before the
// transaction. The duplicate is skipped either way.
func TestA4_RedeliveriesAreLookedUpFirst(t *testing.T) {
	never := func(*message.Message) bool { return false }
	always := func(*message.Message) bool { return true }
	configured := func(cfg router.SubscriberConfig) func(message.Subscriber) message.Subscriber {
		return func(sub message.Subscriber) message.Subscriber { return router.Configure(sub, cfg) }
	}

	for name, test := range map[string]struct {
		wrap func(message.Subscriber) message.Subscriber
		want int32 // inserts of an inbox row; a duplicate that is looked up first needs none
	}{
		"by the subscriber":           {wrap: func(sub message.Subscriber) message.Subscriber { return sub }, want: 1},
		"by the subscriber, wrapped":  {wrap: configured(router.SubscriberConfig{Consumer: "h"}), want: 1},
		"switched off":                {wrap: configured(router.SubscriberConfig{Redelivered: never}), want: 2},
		"by the configuration, twice": {wrap: configured(router.SubscriberConfig{Redelivered: always}), want: 1},
		"by a wrapper around a configured one": {
			wrap: func(sub message.Subscriber) message.Subscriber {
				return redeliveryAwareWrapper{
					router.Configure(sub.(redeliveryAware).Subscriber, router.SubscriberConfig{Consumer: "h"}),
				}
			},
			want: 1,
		},
		"by the mark of watermill-amqp/v3": {
			wrap: func(sub message.Subscriber) message.Subscriber { return sub.(redeliveryAware).Subscriber },
			want: 1,
		},
	} {
		t.Run(name, func(t *testing.T) {
			in := make(chan *message.Message)
			var begun atomic.Int32
			b := newBench(t, func(c *router.Config) {
				c.Inbox = countedInbox{Store: c.Inbox.(*inboxstore.Store), begun: &begun}
			})
			runs := 0
			b.AddConsumerHandler("h", "in", test.wrap(redeliveryAware{in}), func(*message.Message) error {
				runs++
				return nil
			})

			stop := testutil.Run(t, b)
			for _, again := range []string{"no", "yes"} {
				msg := message.NewMessage("m", []byte("{}"))
				msg.Metadata.Set("again", again)
				msg.Metadata.Set("_watermill_amqp_redelivered", map[string]string{"yes": "true"}[again])
				in <- msg
				testutil.Receive(t, "the message's ack", msg.Acked())
			}

			stop()
			require.Equal(t, 1, runs)
			require.Equal(t, test.want, begun.Load(), "rows that were tried to stage")
		})
	}
}
