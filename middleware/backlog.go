package middleware

import (
	"cmp"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/transport"
)

// setLane chooses the ordering key under which the message is stored before its handler runs. A
// message without a key joins its subscription's paused backlog, if there is one.
func (t *turn) setLane() {
	d, details := t.record.Delivery, &t.record.Details
	details.OrderingKey = t.policy.OrderingKey
	if backlog := d.Hold.Backlog; details.OrderingKey != "" {
		details.TopicKey = d.Hold.TopicKey
	} else if backlog.Ordered() && d.Stored == nil {
		if t.paused || d.Rescue {
			backlog.SetPending(true)
		}
		if backlog.Pending() {
			details.OrderingKey = rowformat.BacklogKey(t.record.Topic)
		}
	}
	if details.OrderingKey != "" {
		t.began = time.Now()
	}
}

// chainBacklogs holds the paused backlog of each handler that uses a [Chain].
type chainBacklogs struct {
	ackDelay  time.Duration
	byHandler sync.Map
}

// backlogs returns nil unless the chain stores paused messages.
func (c ChainConfig) backlogs() *chainBacklogs {
	if !c.Policy.Aside || c.Transaction.Joiner != nil || c.pauseStages() == nil {
		return nil
	}
	return &chainBacklogs{ackDelay: min(cmp.Or(c.Policy.Hold, defaultHold), transport.ShortHold)}
}

// hold returns the settings that keep a pause from reordering the subscription of msg. c may be nil.
func (c *chainBacklogs) hold(msg *message.Message) delivery.Hold {
	if c == nil || delivery.StoredOf(msg) != nil {
		return delivery.Hold{}
	}
	type subscription struct {
		transport.Traits
		delivery.Backlog
	}
	handler := message.HandlerNameFromCtx(msg.Context())
	found, ok := c.byHandler.Load(handler)
	if !ok {
		traits := transport.Inspect("", DefaultAttempts, transport.Named(message.SubscriberNameFromCtx(msg.Context())))
		found, _ = c.byHandler.LoadOrStore(handler, &subscription{Traits: traits})
	}
	s := found.(*subscription)
	if s.KeepsBacklog() {
		return delivery.Hold{}
	}
	if s.InFlight != 1 {
		s.Observe(msg)
	}
	return delivery.Hold{AckDelay: c.ackDelay, Backlog: &s.Backlog}
}
