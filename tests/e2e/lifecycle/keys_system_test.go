//go:build extended

package lifecycle_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

const (
	keyedConsumer = "tracking"
	// handover is how long handlers stay blocked after a shutdown or a reconnect, so that a message
	// that overtakes them has time to arrive.
	handover = 30 * time.Millisecond
)

// keyedBroker provides the queue or topic of each sequence.
type keyedBroker interface {
	// draw completes cfg with the settings that depend on the broker.
	draw(t *rapid.T, cfg *keyedConfig)
	create(s *keyedSystem)
	delete(s *keyedSystem) error
	publish(s *keyedSystem, msg *message.Message) error
	subscriber(s *keyedSystem, replica int) (message.Subscriber, error)
	// awaitStopped waits until a stopped replica may start again.
	awaitStopped(s *keyedSystem) error
	// reconnect makes the broker take a replica's messages back while their handlers run.
	reconnect(s *keyedSystem, replica int) error
}

// keyedSystem runs replicas of the application on one queue.
type keyedSystem struct {
	cfg      keyedConfig
	db       *database
	broker   keyedBroker
	app      *keyedApplication
	queue    string
	replicas []system // only launch and stop are used
	serial   [2]bool  // by replica: it has no OrderingKey, and has InFlight 1 or uses watermill-kafka
}

func newKeyedSystem(cfg keyedConfig, db *database, broker keyedBroker) *keyedSystem {
	return &keyedSystem{
		cfg: cfg, db: db, broker: broker, queue: "keys_" + watermill.NewShortUUID(), replicas: make([]system, cfg.Replicas),
		app: &keyedApplication{db: db, leased: cfg.Mode == "leased", automatic: map[int]verdict{}, poisoned: map[int]bool{}},
	}
}

func (s *keyedSystem) open() (err error) {
	s.broker.create(s)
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
	return errors.Join(err, resumeErr, s.broker.delete(s), s.app.violation())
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

	return s.broker.publish(s, message.NewMessage("m"+strconv.Itoa(n), payload))
}

func (s *keyedSystem) startReplica(replica int) error {
	subscriber, err := s.broker.subscriber(s, replica)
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

	if s.serial[replica] || s.cfg.RecordKeys {
		cfg.OrderingKey = nil
	}
	if s.cfg.IDs == fallbackID {
		cfg.MessageID = func(msg *message.Message) string { return cmp.Or(msg.UUID, msg.Metadata.Get(eventIDHeader)) }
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
	return s.replicas[replica].launch(r)
}

// stopReplica shuts a replica down gracefully. It calls meanwhile during the shutdown, and then ends the handlers with v.
func (s *keyedSystem) stopReplica(replica int, v verdict, meanwhile func()) (err error) {
	stopped := make(chan error, 1)
	go func() { stopped <- s.replicas[replica].stop() }()

	defer func() { // deferred, because rapid ends a sequence with a panic
		s.app.releaseReplica(replica, v)
		err = errors.Join(<-stopped, s.broker.awaitStopped(s))
	}()

	time.Sleep(handover)
	meanwhile()
	time.Sleep(handover)
	return nil
}
