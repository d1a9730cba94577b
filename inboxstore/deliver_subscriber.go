package inboxstore

import (
	"context"
	"errors"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	internal "github.com/watermill-inbox/watermill-inbox/internal/transport"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// Subscriber is a Watermill subscriber that delivers a consumer's stored messages: accepted
// messages, delayed retries and replayed messages. Delivery is at least once. With the inbox
// middleware, each message's database writes commit exactly once.
//
// Messages with the same ordering key are delivered one at a time, in order. Other messages are
// delivered concurrently. Any number of subscribers, in any number of processes, can serve one
// consumer. A Subscriber is safe for concurrent use.
//
// A Subscriber delivers nothing while its consumer is paused; see [Store.Pause].
//
// Each message is claimed under a lease. With the inbox middleware, the first statement of the
// handler's transaction marks an accepted message as processed. That locks the row against other
// claims until the transaction ends, and a delivery that has lost its lease cannot commit. Without
// the middleware, an ack completes the message if the lease is still held.
type Subscriber struct {
	inherited
	store Acceptor
	cfg   SubscriberConfig

	closing  *closing
	mu       sync.Mutex // synchronizes Subscribe and Close
	sessions sync.WaitGroup
}

type inherited = internal.Inherited

// closing is a context that Close cancels.
type closing struct {
	context.Context
	end context.CancelFunc
}

// ErrClosed is returned by Subscribe after Close.
var ErrClosed = errors.New("inboxstore: the subscriber is closed")

// NewSubscriber returns a subscriber for the stored messages in store. It starts no goroutines. It
// returns all configuration problems joined in one error.
func NewSubscriber(store Acceptor, cfg SubscriberConfig) (*Subscriber, error) {
	cfg.setDefaults()
	if err := errors.Join(cfg.validate(), checkStore(store, "subscriber")); err != nil {
		return nil, err
	}
	ctx, end := context.WithCancel(context.Background())
	s := &Subscriber{store: store, cfg: cfg, closing: &closing{ctx, end}}
	s.inherited = internal.Inherit(s.TransportProperties(""))
	return s, nil
}

// Subscribe delivers a consumer's stored messages until ctx is canceled or Close is called. The
// meaning of topic depends on [SubscriberConfig.Consumer]:
//   - If Consumer is empty, topic names the consumer, and all of its messages are delivered.
//   - Otherwise, topic filters the retried and replayed messages that came from a broker. Messages
//     that Accept stored are delivered regardless of their topic.
//
// When the subscription ends, no more messages are delivered. Messages that are being handled have
// [SubscriberConfig.CloseTimeout] to finish, and the other claimed messages are released. The
// channel is then closed.
func (s *Subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	if s == nil || s.closing == nil {
		return nil, errors.New("inboxstore: the subscriber is nil; check the error of inboxstore.NewSubscriber")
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
	plan, interrupt, routerPauses := internal.InboxPlanIn(ctx), internal.InterruptIn(ctx), internal.PausesIn(ctx)
	ctx, cancel := context.WithCancel(internal.ReportInbox(ctx, consumer, topic))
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
	paused := pausesOf(s.store, routerPauses)
	for name, queue := range queues {
		d := &deliveries{consumer: consumer, queue: name, source: newSource(s.store, queue, retries), timeout: s.cfg.HandleTimeout, ending: ctx, overdue: interrupt.Done(), places: places, out: out, pauses: paused, plan: plan}
		d.starting, d.answered = make(chan struct{}, firstStarts), make(chan struct{})
		cfg := s.cfg.forwarder()
		if name != consumer {
			cfg = s.cfg.waiting()
		}
		forwarder, err := outboxstore.NewConsumer(s.watch(name, pausable{d.source, s.store, consumer, paused}, routerPauses), consumer, d.deliver, cfg)
		if err != nil { // both queues share their settings, so this fails before any forwarder starts
			cancel()
			return nil, err
		}
		run := forwarder.Run
		if driver := testhook.In[testhook.Driver](ctx); driver != nil {
			run = driver.Adopt(ctx, name, func(ctx context.Context) (int, error) {
				if q, ok := queue.(retryQueue); ok {
					q.WakeUp() // search all due times
				}
				return forwarder.RunOnce(ctx)
			})
		}
		running.Go(func() {
			if err := run(ctx); err != nil {
				logSubscriptionOutcomesUnsaved.Log(s.cfg.Logger, err, watermill.LogFields{"consumer": consumer})
			}
			d.open.Wait()
		})
	}
	stopAlarms := alarmsOf(s.store, consumer).subscribe()
	s.sessions.Go(func() {
		defer cancel()
		defer context.AfterFunc(s.closing, cancel)()
		defer context.AfterFunc(interrupt, cancel)() // a wrapper may have detached ctx
		running.Wait()
		stopAlarms()
		close(out)
	})
	return out, nil
}

// TransportProperties implements [transport.Describer]. The subscriber itself keeps the order of each ordering key.
func (*Subscriber) TransportProperties(string) transport.Properties {
	return transport.Properties{Ordering: transport.Unordered, Nack: transport.NackRequeues}
}

// Close ends all subscriptions and waits for them to finish. It can be called more than once.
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
