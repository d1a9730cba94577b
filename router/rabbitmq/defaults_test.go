package rabbitmq

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// The documented defaults must match the code.
func TestDocumentedDefaults(t *testing.T) {
	var subscriber SubscriberConfig
	subscriber.setDefaults()
	inFlight := testutil.FormatDefault(subscriber.InFlight)
	known := testutil.Defaults{"InFlight": inFlight, "rabbitmq.SubscriberConfig.InFlight": inFlight}
	known.CompareReference(t, 1)
	known.CompareText(t, "*.md")
}
