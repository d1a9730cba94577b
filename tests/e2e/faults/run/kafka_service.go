package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/IBM/sarama"
	wmkafka "github.com/ThreeDotsLabs/watermill-kafka/v3/pkg/kafka"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/kafka"
)

// These intervals are short, so that the clients recover between two faults.
const (
	heartbeat   = 200 * time.Millisecond
	metadataAge = 250 * time.Millisecond
)

// kafkaAssignment configures the Kafka clients of a process.
type kafkaAssignment struct {
	Brokers []string
	Session time.Duration // the session timeout
	Sarama  bool          // use watermill-kafka instead of router/kafka
}

func clientID(name string, pid int) string { return fmt.Sprintf("%s.%d", name, pid) }

// serveKafka forwards the outbox and runs two consumers: billing without Batch, and ledger with it.
func serveKafka(ctx context.Context, s *stack, ready func()) error {
	cfg := router.Config{
		UnitOfWork: s.work, Inbox: s.inbox, CloseTimeout: 20 * time.Second,
		Accepted: inboxstore.SubscriberConfig{Workers: inFlight, Lease: lease, Poll: 100 * time.Millisecond, MinRetry: 100 * time.Millisecond, MaxRetry: lease},
		// Every failure reaches the retry queue. The checks count a dead message as lost.
		Retry: router.Retry{Tries: 1, Pauses: []time.Duration{20 * time.Millisecond, 200 * time.Millisecond}, MaxAttempts: 10_000},
	}

	r, err := s.newRouter(cfg)
	if err != nil {
		return err
	}

	for name, settings := range map[string]router.SubscriberConfig{billing: {}, ledger: {Batch: 100}} {
		subscriber, err := s.kafkaSubscriber(kafkaGroup(s.Topics, name))
		if err != nil {
			return err
		}

		if s.noOrderingKey {
			settings.Ordered = router.Off
		}

		r.AddConsumerHandler(name, s.Topics, router.Configure(subscriber, settings), s.kafkaHandler(name))
	}

	publisher, err := s.kafkaPublisher()
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(ctx)
	forwarded := make(chan error, 1)
	go func() {
		defer cancel()
		forwarded <- s.forwardTo(ctx, publisher, ready)
	}()

	err = r.Run(ctx)
	cancel()
	return errors.Join(err, <-forwarded)
}

// kafkaHandler writes the effect, and then fails as often as the order says.
func (s *stack) kafkaHandler(consumer string) message.NoPublishHandlerFunc {
	return func(msg *message.Message) error {
		s.history.add(delivered, consumer, msg.UUID)
		err := s.effect(msg.Context(), consumer, msg)
		if failures := orderOf(msg).Failures; err == nil && failures > 0 && !s.inboxOff { // only the inbox counts attempts
			var attempt int
			if attempt, err = middleware.Attempt(msg.Context()); err == nil && attempt <= failures {
				err = errMishap
			}
		}
		if err != nil {
			s.history.add(failed, consumer, msg.UUID)
		}

		return err
	}
}

func (s *stack) kafkaSubscriber(group string) (message.Subscriber, error) {
	k, id := s.Kafka, clientID(s.Name, os.Getpid())
	rebalance := k.Session * 3 / 4 // unlike Kafka, kfake also expires the members that wait for a rebalance
	if !k.Sarama {
		return kafka.NewSubscriber(kafka.SubscriberConfig{Brokers: k.Brokers, ConsumerGroup: group, Options: []kgo.Opt{
			kgo.ClientID(id), kgo.MetadataMinAge(metadataAge),
			kgo.SessionTimeout(k.Session), kgo.HeartbeatInterval(heartbeat), kgo.RebalanceTimeout(rebalance),
		}}, s.logger)
	}

	cfg := wmkafka.DefaultSaramaSubscriberConfig()
	cfg.ClientID = id
	cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
	g := &cfg.Consumer.Group
	g.Session.Timeout = k.Session
	g.Heartbeat.Interval = heartbeat
	g.Rebalance.Timeout = rebalance

	return wmkafka.NewSubscriber(wmkafka.SubscriberConfig{
		Brokers: k.Brokers, ConsumerGroup: group, Unmarshaler: wmkafka.DefaultMarshaler{}, OverwriteSaramaConfig: cfg,
	}, s.logger)
}

func (s *stack) kafkaPublisher() (message.Publisher, error) {
	if !s.Kafka.Sarama {
		return kafka.NewPublisher(kafka.PublisherConfig{Brokers: s.Kafka.Brokers, Options: []kgo.Opt{kgo.MetadataMinAge(metadataAge)}}, s.logger)
	}

	cfg := wmkafka.DefaultSaramaSyncPublisherConfig()
	cfg.Producer.RequiredAcks = sarama.WaitForAll
	marshaler := wmkafka.NewWithPartitioningMarshaler(func(topic string, msg *message.Message) (string, error) {
		return outboxstore.FromMessage(topic, msg).OrderingKey, nil
	})

	return wmkafka.NewPublisher(wmkafka.PublisherConfig{Brokers: s.Kafka.Brokers, Marshaler: marshaler, OverwriteSaramaConfig: cfg}, s.logger)
}
