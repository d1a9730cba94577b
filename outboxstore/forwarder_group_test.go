package outboxstore_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The forwarder queues the rows that have repeatedly found the broker unavailable together, whatever
// their topics. They must not share a PublishEach call, even if the first of them is on its first attempt.
func TestRowsThatFailedInAnOutageKeepTheirTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const failuresToDeprioritize = 2
		source := &republishingSource{
			Store:     newStore(t),
			messageID: "order",
			atAttempt: failuresToDeprioritize + 1,
		}
		_, err := source.AppendOwn(t.Context(),
			outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("order", nil)},
			outboxstore.Envelope{Topic: "payments", Message: message.NewMessage("payment", nil)},
		)
		require.NoError(t, err)

		broker := &recoveringBroker{
			failuresLeft: map[string]int{"order": failuresToDeprioritize, "payment": failuresToDeprioritize},
			published:    map[string][]string{},
		}
		forwarder, err := outboxstore.NewForwarder(source, broker, outboxstore.ForwarderConfig{Workers: 2})
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, forwarder.Run(ctx))

		require.Equal(t, map[string][]string{"orders": {"order"}, "payments": {"payment"}}, broker.published)
	})
}

// republishingSource reports one attempt of a message as its first. A forwarder sees that after another
// process has published the row, and Store.Republish has reset its attempts.
type republishingSource struct {
	*outboxstore.Store
	messageID string
	atAttempt int
}

func (s *republishingSource) Claim(ctx context.Context, request outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	rows, err := s.Store.Claim(ctx, request)
	if err != nil {
		return nil, err
	}

	for i, row := range rows {
		if row.Envelope.Message.UUID == s.messageID && row.Attempt == s.atAttempt {
			rows[i].Attempt = 1
		}
	}

	return rows, nil
}

// recoveringBroker is an EachPublisher that is unavailable for the first attempts of each message.
type recoveringBroker struct {
	mu           sync.Mutex
	failuresLeft map[string]int      // by message ID
	published    map[string][]string // message IDs by topic
}

func (b *recoveringBroker) Publish(topic string, messages ...*message.Message) error {
	return errors.Join(b.PublishEach(topic, messages...)...)
}

func (b *recoveringBroker) PublishEach(topic string, messages ...*message.Message) []error {
	// Let the other worker begin its call, because a failure makes the forwarder release waiting rows.
	time.Sleep(time.Millisecond)

	b.mu.Lock()
	defer b.mu.Unlock()

	errs := make([]error, len(messages))
	for i, msg := range messages {
		if b.failuresLeft[msg.UUID] > 0 {
			b.failuresLeft[msg.UUID]--
			errs[i] = outboxstore.Unavailable(errors.New("connection refused"))
			continue
		}

		b.published[topic] = append(b.published[topic], msg.UUID)
	}

	return errs
}

func (*recoveringBroker) Close() error { return nil }
