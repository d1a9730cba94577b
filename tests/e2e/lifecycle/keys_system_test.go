package lifecycle_test

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/ThreeDotsLabs/watermill/message"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/rabbitmq"
	"github.com/watermill-inbox/watermill-inbox/tests/services/servicetest"
)

const (
	keyedConsumer = "tracking"
	// handover is how long handlers stay blocked after a shutdown or a reconnect, so that a message
	// that overtakes them has time to arrive.
	handover = 30 * time.Millisecond
)

// keyedBroker holds the connections that all sequences share. Each replica has its own proxy.
type keyedBroker struct {
	channel   *amqp.Channel
	publisher message.Publisher
	proxies   [2]*servicetest.Proxy
	urls      [2]string
}

func openKeyedBroker(t *testing.T) *keyedBroker {
	url, b := servicetest.AMQPURL(t), &keyedBroker{}
	connection, err := amqp.Dial(url)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, connection.Close()) })
	b.channel, err = connection.Channel()
	require.NoError(t, err)
	b.publisher, err = rabbitmq.NewPublisher(rabbitmq.PublisherConfig{Config: wmamqp.NewDurableQueueConfig(url)}, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.publisher.Close()) })
	for i := range b.proxies {
		b.proxies[i], b.urls[i] = servicetest.NewURLProxy(t, url)
	}
	return b
}

// keyedSystem runs replicas of the application on one queue.
type keyedSystem struct {
	cfg      keyedConfig
	db       *database
	broker   *keyedBroker
	app      *keyedApplication
	queue    string
	replicas []system // only launch and stop are used
	serial   [2]bool  // by replica: it has InFlight 1 and no OrderingKey
}

func newKeyedSystem(cfg keyedConfig, db *database, broker *keyedBroker) *keyedSystem {
	return &keyedSystem{
		cfg: cfg, db: db, broker: broker, queue: "keys_" + watermill.NewShortUUID(), replicas: make([]system, cfg.Replicas),
		app: &keyedApplication{db: db, leased: cfg.Mode == "leased", automatic: map[int]verdict{}, poisoned: map[int]bool{}},
	}
}

func (s *keyedSystem) open() (err error) {
	for r := range s.replicas {
		err = errors.Join(err, s.startReplica(r))
	}
	return err
}

// close also reports a message that was reordered during the shutdown.
func (s *keyedSystem) close() (err error) {
	s.app.releaseAll()
	for r := range s.replicas {
		err = errors.Join(err, s.replicas[r].stop())
	}
	_, resumeErr := s.db.inbox.Resume(context.Background(), keyedConsumer)
	_, deleteErr := s.broker.channel.QueueDelete(s.queue, false, false, false)
	return errors.Join(err, resumeErr, deleteErr, s.app.violation())
}

// publish sends message n. The argument keys lists the ordering key of each message.
func (s *keyedSystem) publish(n int, keys []int) error {
	p := keyedPayload{N: n, Key: keys[n]}
	for earlier, key := range keys[:n] {
		if key == p.Key {
			p.Previous = &earlier
		}
	}
	payload, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return s.broker.publisher.Publish(s.queue, message.NewMessage("m"+strconv.Itoa(n), payload))
}

func (s *keyedSystem) subscriber(replica int) (*rabbitmq.Subscriber, error) {
	cfg := wmamqp.NewDurableQueueConfig(s.broker.urls[replica])
	cfg.Connection.Reconnect = &wmamqp.ReconnectConfig{BackoffInitialInterval: 5 * time.Millisecond, BackoffMultiplier: 2, BackoffMaxInterval: 20 * time.Millisecond}
	cfg.Queue.Arguments = amqp.Table{}
	if s.cfg.Replicas > 1 {
		cfg.Queue.Arguments["x-single-active-consumer"] = true
	}
	if s.cfg.Quorum {
		cfg.Queue.Arguments["x-queue-type"], cfg.Queue.Arguments["x-delivery-limit"] = "quorum", 1000
	}
	subscriber := rabbitmq.SubscriberConfig{Config: cfg, InFlight: s.cfg.InFlight}
	if s.serial[replica] {
		subscriber.InFlight = 1
	}
	if s.cfg.Rescues {
		subscriber.DeliveryLimit = 4 // the queue's real limit stays high, so that the broker drops nothing
	}
	return rabbitmq.NewSubscriber(subscriber, nil)
}

func (s *keyedSystem) startReplica(replica int) error {
	subscriber, err := s.subscriber(replica)
	if err != nil {
		return err
	}
	r, err := router.New(router.Config{
		Inbox:    s.db.inbox,
		Accepted: inboxstore.SubscriberConfig{Workers: 2 * keyCount, Lease: 20 * time.Second, Poll: poll, MinRetry: time.Millisecond, MaxRetry: poll},
		OnDead: func(ctx context.Context, dead inbox.Dead) error {
			return writeEffect(ctx, ^payloadOf(message.NewMessage("", dead.Payload)).N)
		},
	}, nil)
	if err != nil {
		return err
	}
	cfg := router.SubscriberConfig{
		OrderingKey: func(msg *message.Message) string { return strconv.Itoa(payloadOf(msg).Key) },
		Retry:       router.Retry{Tries: 1, Pauses: []time.Duration{10 * time.Millisecond}, MaxAttempts: 1000},
	}
	if s.serial[replica] {
		cfg.OrderingKey = nil
	}
	if s.cfg.Nacks {
		cfg.Retry.Aside = router.Off
	}
	switch s.cfg.Mode {
	case "shared":
		cfg.Batch = 4
	case "leased":
		cfg.Mode = router.Leased
	}
	if source := router.Configure(subscriber, cfg); s.cfg.Mode == "batch" {
		r.AddBatchHandler(keyedConsumer, s.queue, source, router.BatchConfig{MaxMessages: 4}, func(ctx context.Context, messages []*message.Message) ([]*message.Message, error) {
			for _, msg := range messages {
				if err := s.app.handle(ctx, replica, msg); err != nil {
					return nil, err
				}
			}
			return nil, nil
		})
	} else {
		r.AddConsumerHandler(keyedConsumer, s.queue, source, func(msg *message.Message) error { return s.app.handle(msg.Context(), replica, msg) })
	}
	s.app.releaseReplica(replica, "")
	return s.replicas[replica].launch(r.Run, r.Running())
}

// stopReplica shuts a replica down gracefully. It calls meanwhile during the shutdown, and then ends the handlers with v.
func (s *keyedSystem) stopReplica(replica int, v verdict, meanwhile func()) (err error) {
	stopped := make(chan error, 1)
	go func() { stopped <- s.replicas[replica].stop() }()
	defer func() { // deferred, because rapid ends a sequence with a panic
		s.app.releaseReplica(replica, v)
		err = errors.Join(<-stopped, s.awaitNoConsumer())
	}()
	time.Sleep(handover)
	meanwhile()
	time.Sleep(handover)
	return nil
}

// awaitNoConsumer waits until the broker has removed the consumers of a stopped sole replica.
// Without a single active consumer, the order holds only if the next process starts afterward.
func (s *keyedSystem) awaitNoConsumer() error {
	for deadline := time.Now().Add(*timeout); s.cfg.Replicas == 1; time.Sleep(time.Millisecond) {
		queue, err := s.broker.channel.QueueDeclarePassive(s.queue, true, false, false, false, nil)
		if err != nil || queue.Consumers == 0 {
			return err
		}
		if time.Now().After(deadline) {
			return errors.New("the broker keeps the consumer of a stopped replica")
		}
	}
	return nil
}

// reconnect cuts a replica's broker connection. Its handlers keep running while their messages are redelivered.
func (s *keyedSystem) reconnect(replica int) error {
	s.broker.proxies[replica].Cut()
	err := s.broker.proxies[replica].Proxy.Restore()
	time.Sleep(handover)
	for _, run := range s.app.running() {
		run.disconnected = run.disconnected || run.replica == replica
	}
	return err
}
