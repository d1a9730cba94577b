package router_test

import (
	"context"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A16: if the Joiner finds no transaction, for example because it is for another watermill-sql version, the router
// logs one error with the fix and still handles the message. Accepted messages never carry a transaction, so they
// log no error.
func TestA16_JoinerThatFindsNothingIsNamed(t *testing.T) {
	for name, test := range map[string]struct {
		inbox  router.Switch
		double int // 1 if the log must warn of duplicate effects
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

			stop := testutil.Run(t, b)
			if test.inbox == router.On {
				b.accept(t, "billing", "accepted")
				require.Equal(t, "accepted", testutil.Receive(t, "a handled message", got))
				require.Zero(t, b.log.Count("error", "Joiner finds no transaction"))
			}

			for _, id := range []string{"m1", "m2"} {
				b.publish(t, "orders", id)
				require.Equal(t, id, testutil.Receive(t, "a handled message", got))
			}

			stop()
			const said = "Joiner finds no transaction"
			require.Equal(t, 1, b.log.Count("error", said), "%s", b.log)
			require.True(t, b.log.Has("error", said, "router_test.wrapped", "billing", "orders", "wmsqlv4"), "%s", b.log)
			require.Equal(t, test.double, b.log.Count("error", said, "may take effect twice"))
		})
	}
}
