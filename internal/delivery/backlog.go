package delivery

import (
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"
)

// Backlog tracks the messages that a pause has moved from one subscription to the inbox. They share
// an ordering key, and later messages are stored behind them until none is left. Knowing that none
// is left saves a query per message.
//
// For the zero value, [Backlog.Pending] is true, because an earlier process may have left a backlog. A Backlog is
// safe for concurrent use.
type Backlog struct {
	drained     atomic.Bool                     // the inbox holds no message of the backlog
	concurrent  atomic.Bool                     // two messages have been in flight together
	lastArrived atomic.Pointer[message.Message] // the message that arrived last
}

// RecordArrival records the arrival of msg from a subscriber of unknown concurrency. If the previous message has been
// neither acked nor nacked, the subscriber delivers concurrently and has no order to keep. [Backlog.Ordered] is then
// permanently false.
func (b *Backlog) RecordArrival(msg *message.Message) {
	previous := b.lastArrived.Swap(msg)
	if previous == nil {
		return
	}

	select {
	case <-previous.Acked():
	case <-previous.Nacked():
	default:
		b.concurrent.Store(true)
	}
}

// Ordered reports whether the subscription has delivered one message at a time. b may be nil.
func (b *Backlog) Ordered() bool { return b != nil && !b.concurrent.Load() }

// Pending reports whether the inbox may still hold messages of an ordered backlog.
func (b *Backlog) Pending() bool { return b.Ordered() && !b.drained.Load() }

// SetPending records whether the inbox may still hold messages of the backlog. The stages set it when they store a
// paused message, and clear it when a lookup finds none left. The router also clears it for a subscriber whose
// messages have their own context values, because a pause never stores such messages.
func (b *Backlog) SetPending(pending bool) { b.drained.Store(!pending) }
