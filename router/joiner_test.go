package router_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// A16: if the Joiner finds no transaction, for example because it is for another watermill-sql version, the router
// logs one error with the fix and still handles the message. Accepted messages never carry a transaction, so they
// log no error.
func TestA16_JoinerThatFindsNothingIsNamed(t *testing.T) {
	for name, test := range map[string]struct {
		inbox             router.Switch
		duplicateWarnings int
	}{
		"with the inbox": {inbox: router.On},
		"without":        {inbox: router.Off, duplicateWarnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(t)
			got := make(chan string, 1)
			cfg := router.SubscriberConfig{Joiner: noTransaction, EnableInbox: test.inbox}
			b.AddConsumerHandler("billing", "orders", router.Configure(b.subscriber(), cfg), sendIDTo(got))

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
			require.True(t, b.log.Has("error", said, "router_test.wrapped", "billing", "orders", "wmsqlv4"),
				"%s", b.log)
			require.Equal(t, test.duplicateWarnings, b.log.Count("error", said, "may take effect twice"))
		})
	}
}
