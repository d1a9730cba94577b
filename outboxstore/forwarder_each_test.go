package outboxstore_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// forgetfulPublisher publishes nothing in its first call of PublishEach, and returns no results for it.
type forgetfulPublisher struct {
	fake.Publisher
	hasForgotten atomic.Bool
}

func (p *forgetfulPublisher) PublishEach(topic string, messages ...*message.Message) (errs []error) {
	if !p.hasForgotten.Swap(true) {
		return nil
	}

	for _, msg := range messages {
		errs = append(errs, p.Publish(topic, msg))
	}
	return errs
}

func TestC5_MessageWithoutAResultIsPublishedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newStore(t)
		_, err := store.AppendOwn(t.Context(), newEnvelope("orders", "a"), newEnvelope("orders", "b"))
		require.NoError(t, err)

		publisher := &forgetfulPublisher{}
		forwarder, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{})
		require.NoError(t, err)
		stop := runForwarder(t, forwarder)
		time.Sleep(time.Minute)
		stop()

		require.True(t, publisher.hasForgotten.Load())
		require.ElementsMatch(t, []string{"a", "b"}, publisher.IDs())
	})
}
