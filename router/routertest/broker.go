package routertest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/transport"
)

// broker records subscriptions and published messages. The harness decides when to deliver them.
type broker struct {
	mu            sync.Mutex
	subscriptions []*subscription
	log           []publication // all published messages, oldest first
	fetchedCount  int           // the number of log entries that fetchNew has returned
}

type publication struct {
	topic   string
	msg     *message.Message
	inInbox bool // the inbox delivers the message instead of the broker
}

// subscription connects one handler to a topic. Canceling ctx closes out.
type subscription struct {
	ctx     context.Context
	cancel  context.CancelFunc
	topic   string
	handler testhook.Handler
	sending sync.RWMutex // deliver holds the read lock, and closing out takes the write lock
	out     chan *message.Message
}

// subscriber and publisher are separate types, because closing a handler's publisher must not end
// the subscriptions.
type (
	subscriber struct{ broker *broker }
	publisher  struct{ broker *broker }
)

// Subscribe registers a subscription, to which only the harness sends messages. The router puts a description of
// the handler in ctx, from which the harness learns the handler's name, ordering and pause.
func (s subscriber) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	sub := &subscription{
		topic:   topic,
		handler: testhook.In[testhook.Handler](ctx),
		out:     make(chan *message.Message),
	}
	if sub.handler == nil {
		return nil, errors.New("routertest: Harness.Subscriber works only for handlers that the harness starts; add the handler to Harness.Router, and do not call Run or RunHandlers")
	}

	sub.ctx, sub.cancel = context.WithCancel(ctx)
	context.AfterFunc(sub.ctx, func() {
		sub.sending.Lock()
		defer sub.sending.Unlock()
		close(sub.out)
	})

	s.broker.mu.Lock()
	defer s.broker.mu.Unlock()

	s.broker.subscriptions = append(s.broker.subscriptions, sub)
	return sub.out, nil
}

// Close ends the subscriptions of all handlers, because they share this subscriber.
func (s subscriber) Close() error {
	for _, sub := range s.broker.openSubscriptions() {
		sub.cancel()
	}
	return nil
}

// TransportProperties implements [transport.Describer]. It makes the router treat the harness as an unordered
// broker that redelivers after a nack, so that failed messages go to the retry queue by default.
func (subscriber) TransportProperties(string) transport.Properties {
	return transport.Properties{Ordering: transport.Unordered, Nack: transport.NackRequeues}
}

// InOrder reports that the subscriber is unordered. TransportProperties says so too, but only this method also
// tells the router that deliveries are concurrent, without an in-flight limit.
func (subscriber) InOrder() bool { return false }

// WithInFlight keeps router.Parallel from subscribing several times, which would repeat messages.
func (s subscriber) WithInFlight(int) message.Subscriber { return s }

// Publish only appends copies of the messages to the broker's log. The harness delivers them later; see
// [Harness.deliverBacklog].
func (p publisher) Publish(topic string, messages ...*message.Message) error {
	if slices.Contains(messages, nil) {
		return errors.New("routertest: Publish got a nil message; pass message.NewMessage(id, payload)")
	}

	for _, msg := range messages {
		p.broker.record(publication{topic: topic, msg: clone(msg)})
	}

	return nil
}

func (publisher) Close() error { return nil }

// record appends p to the log.
func (b *broker) record(p publication) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.log = append(b.log, p)
}

// fetchNew returns the messages that were published since the last call, and advances b.fetchedCount. They stay in the
// log, where [broker.published] reads them.
func (b *broker) fetchNew() []publication {
	b.mu.Lock()
	defer b.mu.Unlock()

	fresh := b.log[b.fetchedCount:]
	b.fetchedCount = len(b.log)
	return fresh
}

// publications returns the log. Its entries never change, and the caller must not change them.
func (b *broker) publications() []publication {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.log
}

// published returns copies of all messages that were published to topic.
func (b *broker) published(topic string) (messages []*message.Message) {
	b.mu.Lock()
	defer b.mu.Unlock()

	for _, p := range b.log {
		if p.topic == topic {
			messages = append(messages, clone(p.msg))
		}
	}
	return messages
}

func (b *broker) openSubscriptions() []*subscription {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.subscriptions), func(s *subscription) bool { return s.ctx.Err() != nil })
}

// subscriptionsTo returns the subscriptions to topic. They are sorted by handler name, because
// Watermill subscribes in random order.
func (b *broker) subscriptionsTo(topic string) []*subscription {
	found := slices.DeleteFunc(b.openSubscriptions(), func(s *subscription) bool { return s.topic != topic })
	slices.SortFunc(found, func(a, b *subscription) int { return strings.Compare(a.handlerName(), b.handlerName()) })
	return found
}

// topics returns the sorted topics that have a subscription.
func (b *broker) topics() (topics []string) {
	for _, s := range b.openSubscriptions() {
		topics = append(topics, s.topic)
	}
	slices.Sort(topics)
	return slices.Compact(topics)
}

func (s *subscription) handlerName() string {
	name, _ := s.handler.Describe()
	return name
}

// deliver sends msg to the handler, and waits until it is acked or nacked, or the subscription ends.
func (s *subscription) deliver(msg *message.Message) {
	s.sending.RLock()
	defer s.sending.RUnlock()

	// A canceled subscription may already have closed out, and a send would then panic.
	if s.ctx.Err() != nil {
		return
	}

	select {
	case s.out <- msg:
	case <-s.ctx.Done():
	}

	select {
	case <-msg.Acked():
	case <-msg.Nacked():
	case <-s.ctx.Done():
	}
}

// withElapsedDelay returns a copy of msg whose Watermill delay is over, as it is in production when a handler
// receives the message. Otherwise the outbox would delay a forwarded copy a second time.
func withElapsedDelay(msg *message.Message) *message.Message {
	msg = clone(msg)

	until, err := time.Parse(time.RFC3339, msg.Metadata[delay.DelayedUntilKey])
	if err != nil { // the message has no valid delay
		return msg
	}

	// Advance does not move the real clock, so the due time can still be in the real future. Replace it with a time
	// just in the past. The format has only whole seconds.
	if time.Until(until) > -time.Second {
		msg.Metadata[delay.DelayedUntilKey] = time.Now().Add(-time.Second).UTC().Format(time.RFC3339)
	}
	return msg
}

// clone copies the parts of msg that a broker transmits. Message.Copy would share the payload.
func clone(msg *message.Message) *message.Message {
	copied := message.NewMessage(msg.UUID, slices.Clone(msg.Payload))
	maps.Copy(copied.Metadata, msg.Metadata)
	return copied
}
