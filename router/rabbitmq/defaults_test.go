package rabbitmq

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// The defaults that the manual gives are those that a configuration gets.
func TestDocumentedDefaults(t *testing.T) {
	var subscriber SubscriberConfig
	subscriber.setDefaults()
	testutil.Defaults{"InFlight": testutil.FormatDefault(subscriber.InFlight)}.CompareText(t, "*.md")
}
