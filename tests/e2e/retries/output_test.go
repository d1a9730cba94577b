//go:build extended

package retries_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// startForwarding starts a handler that returns its own message. All handlers share one outbox.
func (a *app) startForwarding(name, target string, published *recorder) *broker {
	if a.cfg.Outbox == nil {
		a.cfg.Outbox = outboxstore.New(a.store.UnitOfWork())
		a.cfg.Publisher = published
	}

	r := a.newRouter()
	b := newBroker(a.t)
	r.AddHandler(name, name, router.Configure(b, a.sub), target, nil, func(m *message.Message) ([]*message.Message, error) {
		return []*message.Message{m}, a.failIfDown(m)
	})
	a.run(r)

	return b
}

func TestA10_B12_RetryKeepsPassThroughOutput(t *testing.T) {
	for name, target := range map[string]string{"one topic": "audit", "two topics": "archive"} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, a *app) {
				var published recorder
				a.fail(a.startForwarding("placed", "audit", &published), keyed("a"))
				a.fail(a.startForwarding("paid", target, &published), keyed("b"))
				a.retry()
				require.ElementsMatch(t, []string{"a", "b"}, published.all())
			})
		})
	}
}

func TestA10_AcceptedMessageKeepsPassThroughOutput(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		var published recorder
		for _, a.consumer = range []string{"placed", "paid"} {
			a.startForwarding(a.consumer, "audit", &published)
			a.accept(keyed(a.consumer))
		}
		advance(time.Second)
		require.ElementsMatch(t, []string{"placed", "paid"}, published.all())
	})
}
