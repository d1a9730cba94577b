package router_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A16: a Joiner that finds nothing in what its subscriber delivers, because it is that of another release say, is named once, with
// the remedy. The message is handled all the same. An accepted one has no transaction by its nature, and is no reason.
func TestA16_JoinerThatFindsNothingIsNamed(t *testing.T) {
	for name, test := range map[string]struct {
		inbox  router.Switch
		double int // whether the line says that effects may double
	}{"with the inbox": {router.On, 0}, "without": {router.Off, 1}} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			got := make(chan string, 1)
			b.AddConsumerHandler("billing", "orders", router.Configure(b.subscriber(), router.SubscriberConfig{
				Joiner: func(context.Context) (uow.Joined, bool) { return uow.Joined{}, false }, EnableInbox: test.inbox,
			}), func(msg *message.Message) error {
				got <- msg.UUID
				return nil
			})
			stopped := b.start(t, t.Context())
			if test.inbox == router.On {
				b.accept(t, "billing", "accepted")
				require.Equal(t, "accepted", receive(t, got))
				require.Zero(t, b.log.Count("error", "Joiner finds no transaction"))
			}
			for _, id := range []string{"m1", "m2"} {
				b.publish(t, "orders", id)
				require.Equal(t, id, receive(t, got))
			}
			require.NoError(t, b.Close())
			require.NoError(t, stopped())
			const said = "Joiner finds no transaction"
			require.Equal(t, 1, b.log.Count("error", said), "%s", b.log)
			require.True(t, b.log.Has("error", said, "router_test.wrapped", "billing", "orders", "wmsqlv4"), "%s", b.log)
			require.Equal(t, test.double, b.log.Count("error", said, "may take effect twice"))
		})
	}
}
