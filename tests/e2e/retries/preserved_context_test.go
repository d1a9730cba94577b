//go:build extended

package retries_test

import (
	"fmt"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/ThreeDotsLabs/watermill/pubsub/gochannel"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
)

// A1: a message delivered from the inbox can be published to another consumer in the same process, through a
// broker that preserves contexts. The publish waits for that consumer, so the two transactions overlap.
func TestA1_ChainWithContextsThatAreHandedOn(t *testing.T) {
	onEngines(t, func(t *testing.T, a *app) {
		chain, err := middleware.Chain(middleware.ChainConfig{Inbox: a.store})
		require.NoError(t, err)

		channel := gochannel.NewGoChannel(gochannel.Config{PreserveContext: true, BlockPublishUntilSubscriberAck: true}, nil)
		accepted := a.subscriber()
		defer func() { require.NoError(t, accepted.Close()) }()

		r := message.NewDefaultRouter(a.log)
		r.AddMiddleware(chain...)
		r.AddConsumerHandler("any", "orders", accepted, func(m *message.Message) error { return channel.Publish("charged", m) })
		r.AddConsumerHandler("audit", "charged", channel, func(*message.Message) error { return nil })
		a.run(r)

		a.accept(msg("m"))

		for _, consumer := range []string{"audit", "billing"} {
			testutil.EventuallyNoError(t, "the processed inbox row of "+consumer, func() error {
				firsts := new(delivery.Firsts)
				key := inbox.Key{Consumer: consumer, MessageID: "m"}
				seen, err := storeapi.InboxOf(a.store).Seen(t.Context(), key, firsts)
				require.NoError(t, err)

				if onlyAccepted := firsts.Of(key).Accepted; !seen || onlyAccepted {
					return fmt.Errorf("seen: %t, only accepted: %t", seen, onlyAccepted)
				}
				return nil
			}, beforeDeadline)
		}
	}, "postgres")
}
