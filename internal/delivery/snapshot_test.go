package delivery

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
)

func TestCaptureSharesOnlyAnUnchangedPayloadOfTheSubscriber(t *testing.T) {
	kept := []byte("order")
	ctx := WithBrokerInfo(t.Context(), BrokerInfo{Payload: kept})
	for payload, shared := range map[string]bool{"order": true, "ORDER": false} {
		msg := message.NewMessageWithContext(ctx, "m", []byte(payload))
		s := Capture(msg)
		require.Equal(t, shared, &s.Payload[0] == &kept[0])

		for range 2 {
			clear(msg.Payload)
			s.Restore(msg)
			require.Equal(t, payload, string(msg.Payload))
		}

		require.Equal(t, "order", string(kept))
	}
}
