package main

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// addLabeling adds a leased handler of accepted messages, and the consumer of its output.
//
// A15: the handler runs at least once, and the output of exactly one run commits, even after a takeover. Printing
// records each output as an effect of labeling, so the checks for lost and doubled effects cover both guarantees.
func (s *stack) addLabeling(r *router.Router, accepted inboxstore.SubscriberConfig, labels message.Subscriber, batch int) error {
	orders, err := inboxstore.NewSubscriber(s.inbox, accepted)
	if err != nil {
		return err
	}
	topic := s.queues()[printing]
	leased := router.Configure(orders, router.SubscriberConfig{Mode: router.Leased, Retry: persistentRetry})
	r.AddHandler(labeling, labeling, leased, topic, nil, func(msg *message.Message) ([]*message.Message, error) {
		time.Sleep(rand.N(80 * time.Millisecond)) // a remote call that ignores cancellation
		// With a stable ID, deduplication would hide the output of a second run.
		label := message.NewMessageWithContext(msg.Context(), watermill.NewUUID(), msg.Payload)
		if rand.IntN(2) == 0 {
			return nil, errors.Join(s.outbox.Publisher().Publish(topic, label), s.mishap())
		}
		return []*message.Message{label}, s.mishap()
	})
	r.AddConsumerHandler(printing, topic, router.Configure(labels, router.SubscriberConfig{Batch: batch}), s.handler(labeling))
	return nil
}
