package inboxstore

import (
	"context"
	"errors"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Subscriber delivers the messages that a consumer's inbox has accepted, at least once, as
// Watermill's subscribers do; behind the inbox middleware they take effect once. Messages of one
// ordering key come one at a time and in order, the others in parallel. Any number of subscribers, in
// any number of processes, may deliver the messages of one consumer. It is safe for concurrent use.
//
// A message is claimed under a lease. Behind the middleware the handler's transaction takes it out of
// the queue as its first statement, and the lock of that row keeps everybody else away until the
// transaction ends; a delivery whose lease was lost cannot commit. Without the middleware an ack
// completes the message under the lease.
type Subscriber struct {
	store Acceptor
	cfg   SubscriberConfig

	closing  *closing
	mu       sync.Mutex // between Subscribe and Close
	sessions sync.WaitGroup
}

// closing ends with Close.
type closing struct {
	context.Context
	end context.CancelFunc
}

// ErrClosed is returned by Subscribe after Close.
var ErrClosed = errors.New("inboxstore: the subscriber is closed")

// NewSubscriber makes a subscriber. It starts nothing and reports every fault at once.
func NewSubscriber(store Acceptor, cfg SubscriberConfig) (*Subscriber, error) {
	cfg.setDefaults()
	if err := errors.Join(cfg.validate(), checkStore(store, "subscriber")); err != nil {
		return nil, err
	}
	ctx, end := context.WithCancel(context.Background())
	return &Subscriber{store: store, cfg: cfg, closing: &closing{ctx, end}}, nil
}

// Subscribe delivers the messages of the consumer, the topic unless the configuration names another
// one, until ctx ends or Close is called. Then nothing more is handed out, messages that are being
// handled may go on for CloseTimeout, the others are given back, and the channel is closed.
//
// Accepted messages are addressed by consumer alone. A broker's message that is retried or replayed is delivered only if it
// came from topic. To receive the messages of all topics, leave Consumer empty and pass the consumer's name as topic.
func (s *Subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if s == nil || s.closing == nil {
		return nil, errors.New("inboxstore: the subscriber is nil; see the error of inboxstore.NewSubscriber")
	}
	consumer, _ := rowformat.ResolveConsumer(rowformat.Naming{Explicit: s.cfg.Consumer, Handler: topic})
	if topic = storedTopic(topic); s.cfg.Consumer == "" {
		topic = ""
	}
	if err := checkConsumers([]Envelope{{Consumer: consumer}}); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Err() != nil {
		return nil, ErrClosed
	}
	ctx, cancel := context.WithCancel(transport.ReportInbox(ctx, consumer, topic))
	out := make(chan *message.Message)
	places := make(chan struct{}, s.cfg.Workers)
	queues := map[string]outboxstore.Source{consumer: s.store.openQueue(consumer)}
	var retries *listener
	if queue := s.store.openRetries(consumer, topic); queue != nil {
		queues[rowformat.RetryQueue(consumer)] = queue
		retries = &listener{consumer: consumer, topic: topic, queue: queue, logger: s.cfg.Logger}
		context.AfterFunc(ctx, s.store.listeners().add(retries))
	}
	var running sync.WaitGroup
	for name, queue := range queues {
		d := &deliveries{consumer: consumer, queue: name, source: newSource(s.store, queue, retries), timeout: s.cfg.HandleTimeout, ending: ctx, places: places, out: out}
		cfg := s.cfg.forwarder()
		if name != consumer {
			cfg = s.cfg.waiting()
		}
		forwarder, err := outboxstore.NewConsumer(d.source, consumer, d.deliver, cfg)
		if err != nil { // of the first one, then: the configuration is the same
			cancel()
			return nil, err
		}
		running.Go(func() {
			if err := forwarder.Run(ctx); err != nil {
				s.cfg.Logger.Error("Inbox subscription ended before everything was written back; what is left comes again when its lease expires",
					err, watermill.LogFields{"consumer": consumer})
			}
			d.open.Wait()
		})
	}
	s.sessions.Go(func() {
		defer cancel()
		defer context.AfterFunc(s.closing, cancel)()
		running.Wait()
		close(out)
	})
	return out, nil
}

// Close ends all subscriptions and waits for them. It may be called more than once.
func (s *Subscriber) Close() error {
	if s == nil || s.closing == nil {
		return nil
	}
	s.mu.Lock()
	s.closing.end()
	s.mu.Unlock()
	s.sessions.Wait()
	return nil
}
