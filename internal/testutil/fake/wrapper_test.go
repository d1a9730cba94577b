package fake_test

import (
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
)

// If a wrapper hid its subscriber, a test that uses it could pass without reaching the code for wrapped subscribers.
func TestRouterCanInspectAWrappedSubscriber(t *testing.T) {
	inner := make(fake.Subscriber)

	for name, wrapper := range map[string]message.Subscriber{
		"Wrap":      fake.Wrap(inner, inner.Subscribe),
		"WithClose": fake.WithClose(inner, inner.Close),
	} {
		assert.Contains(t, unwrap.Layers(wrapper), inner, name)
	}
}
