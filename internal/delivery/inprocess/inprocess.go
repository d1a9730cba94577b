// Package inprocess tells a forwarder when the handlers on a GoChannel have acked a message.
//
// A GoChannel stores nothing, so the outbox row is a message's only durable copy until every handler with an inbox has
// processed or stored it. The channel reports no acks to its publisher, and by default drops a message's context.
// Both sides therefore meet here, and identify a message by its channel, topic and ID.
package inprocess

import (
	"slices"
	"sync"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// receivers lists the registered receivers by topic. It is global because the routers of a process can share a channel
// and an outbox. Any of their forwarders can then claim a row for another router's handler.
var receivers = struct {
	sync.RWMutex
	byTopic map[string][]*Receiver
}{byTopic: map[string][]*Receiver{}}

// Subscription describes the subscription of a handler with an inbox to a GoChannel.
type Subscription struct {
	Topic string
	// Layers holds the subscriber's wrappers and the channel itself, outermost first.
	Layers []message.Subscriber
	// Stopping is closed when the handler takes no new messages.
	Stopping <-chan struct{}
	// Ended is closed when the handler has had its time to ack the messages that it has taken.
	Ended <-chan struct{}
}

// A Receiver is a subscription for whose acks the forwarders wait. It is safe for concurrent use.
type Receiver struct {
	subscription Subscription
	heldFor      *string // the handler's name, if this is only a hold; see Hold

	mu       sync.Mutex
	expected map[string][]*expectation // by message ID
}

// Register makes the forwarders wait for the acks of s, until [Receiver.Unregister] is called.
func Register(s Subscription) *Receiver {
	r := &Receiver{subscription: s, expected: map[string][]*expectation{}}
	add(r)
	return r
}

// Hold makes the forwarders retain a topic's messages for a handler that has not subscribed yet. layers is as in
// [Subscription]. The hold outlasts a failed startup, because the handler's messages must too.
func Hold(handler, topic string, layers []message.Subscriber) {
	takesNoMessages := make(chan struct{})
	close(takesNoMessages)

	s := Subscription{Topic: topic, Layers: layers, Stopping: takesNoMessages}
	add(&Receiver{subscription: s, heldFor: &handler})
}

// Release ends the holds for a handler that has subscribed, including those of routers that have failed to start.
func Release(handler, topic string, layers []message.Subscriber) {
	remove(topic, func(r *Receiver) bool {
		return r.heldFor != nil && *r.heldFor == handler && readsAnyOf(r, layers)
	})
}

// Unregister lets the forwarders publish to the topic without regard to r.
func (r *Receiver) Unregister() {
	remove(r.subscription.Topic, func(other *Receiver) bool { return other == r })
}

func add(r *Receiver) {
	topic := r.subscription.Topic

	receivers.Lock()
	defer receivers.Unlock()

	receivers.byTopic[topic] = append(receivers.byTopic[topic], r)
}

func remove(topic string, matches func(*Receiver) bool) {
	receivers.Lock()
	defer receivers.Unlock()

	receivers.byTopic[topic] = slices.DeleteFunc(receivers.byTopic[topic], matches)
	if len(receivers.byTopic[topic]) == 0 {
		delete(receivers.byTopic, topic)
	}
}

// readsAnyOf reports whether one of layers, which are subscribers or publishers, is also a layer of r's subscriber.
func readsAnyOf[T any](r *Receiver, layers []T) bool {
	return slices.ContainsFunc(r.subscription.Layers, func(own message.Subscriber) bool {
		return slices.ContainsFunc(layers, func(layer T) bool { return introspect.Identical(layer, own) })
	})
}

// Received must be called for each message from the channel, before the handler can change it. r may be nil.
func (r *Receiver) Received(msg *message.Message) {
	if r == nil {
		return
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	for _, e := range r.expected[msg.UUID] {
		// After a nack, the channel sends a new copy. Any other further copy is a duplicate, and decides nothing.
		if e.delivered != nil && !isClosed(e.delivered.Nacked()) {
			continue
		}

		e.delivered = msg
		select {
		case e.redirected <- struct{}{}:
		default:
		}
	}
}

// isBusy reports whether the handler has received an expected message that it has not acked.
func (r *Receiver) isBusy() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	for _, expectations := range r.expected {
		for _, e := range expectations {
			if e.delivered != nil && !isClosed(e.delivered.Acked()) {
				return true
			}
		}
	}
	return false
}

// An Audience is the receivers that a publisher reaches on one topic. It is empty for a broker's publisher.
type Audience struct {
	receivers        []*Receiver
	wrappedPublisher bool
}

// AudienceOf returns the current audience of a topic. publisher holds the publisher's wrappers and the publisher
// itself, outermost first.
func AudienceOf(publisher []message.Publisher, topic string) Audience {
	receivers.RLock()
	defer receivers.RUnlock()

	a := Audience{wrappedPublisher: len(publisher) > 1}
	for _, r := range receivers.byTopic[topic] {
		if readsAnyOf(r, publisher) {
			a.receivers = append(a.receivers, r)
		}
	}
	return a
}

// IsEmpty reports whether there is no ack to wait for.
func (a Audience) IsEmpty() bool { return len(a.receivers) == 0 }

// IsStopping reports whether a receiver would not handle a new message.
func (a Audience) IsStopping() bool {
	return slices.ContainsFunc(a.receivers, func(r *Receiver) bool {
		return isClosed(r.subscription.Stopping) || isClosed(r.subscription.Ended)
	})
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
