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

// knowing is a subscriber that identifies redeliveries.
type knowing struct{ fake.Subscriber }

func (knowing) Redelivered(msg *message.Message) bool { return msg.Metadata.Get("again") == "yes" }

// knowingAround adds the Redelivered method of knowing to another subscriber.
type knowingAround struct{ message.Subscriber }

func (knowingAround) Redelivered(msg *message.Message) bool { return knowing{}.Redelivered(msg) }

// countedInbox counts the attempts to insert an inbox row.
type countedInbox struct {
	*inboxstore.Memory
	begun *atomic.Int32
}

func (c countedInbox) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	c.begun.Add(1)
	return c.Memory.TryBegin(ctx, key)
}

// A4: the subscriber or SubscriberConfig.Redelivered decides whether a message is looked up before the
// transaction. The duplicate is skipped either way.
func TestA4_RedeliveriesAreLookedUpFirst(t *testing.T) {
	never := func(*message.Message) bool { return false }
	configured := func(cfg router.SubscriberConfig) func(message.Subscriber) message.Subscriber {
		return func(sub message.Subscriber) message.Subscriber { return router.Configure(sub, cfg) }
	}
	for name, test := range map[string]struct {
		wrap func(message.Subscriber) message.Subscriber
		want int32
	}{
		"by the subscriber":           {func(sub message.Subscriber) message.Subscriber { return sub }, 1},
		"by the subscriber, wrapped":  {configured(router.SubscriberConfig{Consumer: "h"}), 1},
		"switched off":                {configured(router.SubscriberConfig{Redelivered: never}), 2},
		"by the configuration, twice": {configured(router.SubscriberConfig{Redelivered: func(*message.Message) bool { return true }}), 1},
		"by a wrapper around a configured one": {func(sub message.Subscriber) message.Subscriber {
			return knowingAround{router.Configure(sub.(knowing).Subscriber, router.SubscriberConfig{Consumer: "h"})}
		}, 1},
		"by the mark of watermill-amqp/v3": {func(sub message.Subscriber) message.Subscriber { return sub.(knowing).Subscriber }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			in := make(chan *message.Message)
			var begun atomic.Int32
			b := newBench(t, func(c *router.Config) { c.Inbox = countedInbox{c.Inbox.(*inboxstore.Memory), &begun} })
			runs := 0
			b.AddConsumerHandler("h", "in", test.wrap(knowing{in}), func(*message.Message) error { runs++; return nil })
			stop := testutil.Run(t, b)

			for _, again := range []string{"no", "yes"} {
				msg := message.NewMessage("m", []byte("{}"))
				msg.Metadata.Set("again", again)
				msg.Metadata.Set("_watermill_amqp_redelivered", map[string]string{"yes": "true"}[again])
				in <- msg
				testutil.Receive(t, "the ack", msg.Acked())
			}

			stop()
			require.Equal(t, 1, runs)
			require.Equal(t, test.want, begun.Load(), "rows that were tried to stage")
		})
	}
}
