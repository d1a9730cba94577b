package inboxstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// PublisherConfig configures a publisher.
type PublisherConfig struct {
	// Consumers gives the consumers of a topic. A topic without any is an error, because its messages
	// would vanish. Default: the topic is the name of its one consumer.
	Consumers map[string][]string
	// Own commits messages in a transaction of the publisher's own where a message's context carries
	// no unit of work, as the forwarder of an outbox needs it. Default: that is uow.ErrNoTransaction.
	Own bool
}

// NewPublisher makes a message.Publisher that accepts, so that the inbox can stand in for a broker: each
// message goes to every consumer of its topic, in the unit of work of the message's own context. One
// that is there already is no error, unless its payload is another: that is outboxstore.ErrConflict.
// Close does nothing. It is safe for concurrent use as far as the messages belong to different units
// of work.
func NewPublisher(store Acceptor, cfg PublisherConfig) (message.Publisher, error) {
	errs := []error{checkStore(store, "publisher")}
	for topic, consumers := range cfg.Consumers {
		for _, consumer := range consumers {
			if err := checkConsumers([]Envelope{{Consumer: consumer}}); err != nil {
				errs = append(errs, fmt.Errorf("inboxstore: PublisherConfig.Consumers of topic %q: %w", topic, err))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return publisher{store, cfg}, nil
}

type publisher struct {
	store Acceptor
	cfg   PublisherConfig
}

// Publish is of Watermill's Publisher.
func (p publisher) Publish(topic string, messages ...*message.Message) error {
	consumers := []string{topic}
	if p.cfg.Consumers != nil {
		if consumers = p.cfg.Consumers[topic]; len(consumers) == 0 {
			return fmt.Errorf("inboxstore: publish: topic %q has no consumer; name one in PublisherConfig.Consumers", topic)
		}
	}
	for _, msg := range messages {
		envelopes := make([]Envelope, len(consumers))
		for i, consumer := range consumers {
			envelopes[i] = Envelope{Consumer: consumer, Envelope: outboxstore.FromMessage(topic, msg)}
			if delivery.KeyInherited(msg) {
				envelopes[i].IdempotencyKey = ""
			}
		}
		results, err := p.accept(msg.Context(), envelopes)
		if err != nil {
			return err
		}
		for _, r := range results {
			if r.Conflict {
				return fmt.Errorf("%w: consumer %q, id %q, row %d", outboxstore.ErrConflict, r.Envelope.Consumer, msg.UUID, r.Seq)
			}
		}
	}
	return nil
}

func (p publisher) accept(ctx context.Context, envelopes []Envelope) ([]Result, error) {
	results, err := p.store.Accept(ctx, envelopes...)
	if p.cfg.Own && errors.Is(err, uow.ErrNoTransaction) {
		return p.store.AcceptOwn(ctx, envelopes...)
	}
	return results, err
}

// Close does nothing: the store holds nothing open.
func (publisher) Close() error { return nil }
