//go:build extended

package patterns

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/components/delay"
	"github.com/ThreeDotsLabs/watermill/message"
)

// entry is a line of the journal: a published message, an ack, or a mark.
type entry struct {
	Topic, UUID, Payload string
	Metadata             message.Metadata
	Acked                string // the subscription that has acked its next message
	Mark                 string
}

// journal is a durable broker for one process at a time. Like a Kafka partition, a subscription
// delivers one message at a time, and redelivers it after a nack or a restart.
type journal struct {
	beforeAck func(entry)

	mu            sync.Mutex
	file          *os.File
	entries       []entry
	changed       chan struct{}     // closed at the next entry
	subscriptions map[string]string // their topics
}

func openJournal(path string) *journal {
	j := &journal{file: must(os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)), changed: make(chan struct{}), subscriptions: map[string]string{}}
	for line := range bytes.Lines(must(os.ReadFile(path))) {
		var e entry
		check(json.Unmarshal(line, &e))
		j.entries = append(j.entries, e)
	}
	return j
}

// add requires j.mu.
func (j *journal) add(e entry) {
	must(j.file.Write(append(must(json.Marshal(e)), '\n')))
	j.entries = append(j.entries, e)
	close(j.changed)
	j.changed = make(chan struct{})
}

// mark records name, and returns how often it was recorded in any process, including this call.
func (j *journal) mark(name string) (n int) {
	j.mu.Lock()
	defer j.mu.Unlock()

	j.add(entry{Mark: name})
	for _, e := range j.entries {
		if e.Mark == name {
			n++
		}
	}

	return n
}

func (j *journal) Publish(topic string, messages ...*message.Message) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, msg := range messages {
		j.add(entry{Topic: topic, UUID: msg.UUID, Payload: string(msg.Payload), Metadata: msg.Copy().Metadata})
	}
	return nil
}

func (*journal) Close() error { return nil }

// next returns the first message that a subscription has not acked. It requires j.mu.
func (j *journal) next(subscription string) (entry, bool) {
	var messages []entry
	acked := 0
	for _, e := range j.entries {
		if e.Topic == j.subscriptions[subscription] {
			messages = append(messages, e)
		} else if e.Acked == subscription {
			acked++
		}
	}

	if acked == len(messages) {
		return entry{}, false
	}

	return messages[acked], true
}

// idle reports whether all subscriptions have acked their messages, and the journal's length.
func (j *journal) idle() (idle bool, length int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for subscription := range j.subscriptions {
		if _, found := j.next(subscription); found {
			return false, len(j.entries)
		}
	}
	return true, len(j.entries)
}

// published returns the messages of the selected topics. Messages with one topic and ID count once,
// because both routers publish at least once.
func (j *journal) published(selected func(topic string) bool) (all []entry) {
	for _, e := range j.entries {
		if e.Topic != "" && selected(e.Topic) && !slices.ContainsFunc(all, func(o entry) bool { return o.Topic == e.Topic && o.UUID == e.UUID }) {
			all = append(all, e)
		}
	}
	return all
}

// group is the subscriber of a consumer group.
type group struct {
	journal *journal
	name    string
}

func (group) InOrder() bool { return true }
func (group) Close() error  { return nil }

// queue is like a queue of watermill-amqp: it delivers one message at a time, but promises no order.
type queue struct{ group }

func (queue) InOrder() bool { return false }
func (queue) InFlight() int { return 1 }

func (g group) Subscribe(ctx context.Context, topic string) (<-chan *message.Message, error) {
	j := g.journal
	subscription := g.name + "/" + topic
	out := make(chan *message.Message)

	j.mu.Lock()
	defer j.mu.Unlock()

	j.subscriptions[subscription] = topic

	go func() {
		defer close(out)

		for ctx.Err() == nil {
			j.mu.Lock()
			e, found := j.next(subscription)
			changed := j.changed
			j.mu.Unlock()

			if !found {
				select {
				case <-changed:
				case <-ctx.Done():
				}
			} else if e.deliver(ctx, out) {
				j.beforeAck(e)
				j.mu.Lock()
				j.add(entry{Acked: subscription})
				j.mu.Unlock()
			}
		}
	}()

	return out, nil
}

// deliver reports whether the message was acked. Like watermill-sql's delayed queue, it honors a delay.
func (e entry) deliver(ctx context.Context, out chan<- *message.Message) bool {
	if due, err := time.Parse(time.RFC3339, e.Metadata[delay.DelayedUntilKey]); err == nil {
		time.Sleep(time.Until(due))
	}

	msg := e.message()
	msg.SetContext(ctx)

	select {
	case out <- msg:
	case <-ctx.Done():
		return false
	}

	select {
	case <-msg.Acked():
		return true
	case <-msg.Nacked():
	case <-ctx.Done():
	}

	return false
}

func (e entry) message() *message.Message {
	return (&message.Message{UUID: e.UUID, Payload: []byte(e.Payload), Metadata: e.Metadata}).Copy()
}

// count returns the number of messages in topic.
func (j *journal) count(topic string) int {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(slices.DeleteFunc(slices.Clone(j.entries), func(e entry) bool { return e.Topic != topic }))
}
