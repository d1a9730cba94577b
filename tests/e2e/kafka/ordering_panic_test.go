//go:build extended

package kafka_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/kafkatest"
)

// panicsFor returns an OrderingKey that panics for the space-separated IDs, and otherwise returns the record's key.
func panicsFor(ids string) func(*message.Message) string {
	return func(msg *message.Message) string {
		if strings.Contains(ids, msg.UUID) {
			panic("no tenant")
		}
		return msg.UUID[:1]
	}
}

func TestB16_PanicInOrderingKeyKeepsTheRecordsOrder(t *testing.T) {
	t.Parallel()

	byKey := []string{"b1", "a1", "a2"}
	byPartition := []string{"a1", "a2", "b1"}
	for name, c := range map[string]struct {
		subscriber func(*service) message.Subscriber
		panics     string
		ordered    router.Switch
		keyless    bool
		waiting    int64
		want       []string
	}{
		"every message":       {(*service).native, "a1 a2 b1", router.Auto, false, 2, byKey},
		"failed message":      {(*service).native, "a1", router.Auto, false, 2, byKey},
		"later message":       {(*service).native, "a2", router.Auto, false, 2, byKey},
		"watermill-kafka":     {(*service).watermill, "a2", router.Auto, false, 2, byKey},
		"Ordered on":          {(*service).native, "a1 a2 b1", router.On, false, 1, byPartition},
		"records have no key": {(*service).native, "a1 a2 b1", router.Auto, true, 3, byPartition},
	} {
		t.Run(name, func(t *testing.T) {
			s := newService(t, kafkatest.New(t, 1))
			fixed := new(atomic.Bool)

			var records []*kgo.Record
			for _, id := range byPartition {
				record := keyed(id)
				if c.keyless {
					record.Key = nil
				}
				records = append(records, record)
			}

			s.Produce(t, records...)
			s.run(router.Configure(c.subscriber(s), router.SubscriberConfig{OrderingKey: panicsFor(c.panics), Ordered: c.ordered}), failUntil(fixed))
			s.awaitStored(inboxstore.Stored{Waiting: c.waiting})

			if c.want[0] == "b1" {
				s.awaitProcessed(1)
			}

			fixed.Store(true)
			s.retryNow()
			require.Equal(t, c.want, s.awaitProcessed(3))
			require.True(t, s.log.Has("error", "ordering_key_panicked", "no tenant"), s.log)
		})
	}
}
