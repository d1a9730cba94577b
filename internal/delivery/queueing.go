package delivery

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// Hold configures the backoff of a subscription that delivers in order. A failed message is stored
// in the retry queue under an ordering key, so that later messages queue behind it. The zero value
// leaves the failed message unacked in the broker instead.
type Hold struct {
	// Key is the ordering key for a message that has none. It names the message's partition or
	// topic.
	Key string
	// AckDelay is the longest time that the ack is delayed after a message is stored in the retry
	// queue. The wait ends sooner once all messages with its ordering key are processed. The delay
	// keeps the broker's backlog from moving into the database.
	AckDelay time.Duration
	// Unacked keeps a failed message, or one that must wait for an earlier message, unacked in the
	// broker instead of storing it. A message near the broker's delivery limit is still stored.
	Unacked bool
	// TopicKey is the Key that the subscription has, or would have, if it delivers one message at a time
	// without the application's ordering keys. See [Details.TopicKey].
	TopicKey string
	// Backlog is set instead of Key if messages arrive one at a time but may overtake a failed message.
	Backlog *Backlog
}

// Queueing holds options for the inbox store's Behind method, which stores a message behind an
// earlier, unprocessed message with the same ordering key. A store that ignores these options still
// preserves the order.
type Queueing struct {
	// Force makes Behind store the message in the retry queue even if no earlier message with its
	// ordering key is unprocessed.
	Force bool
	// KeepFirst applies to a redelivered message whose copy in the retry queue is the first of its
	// ordering key. Behind then returns kept = true, so the redelivery is acked without running the
	// handler, and the copy waits for its full backoff.
	KeepFirst bool
	// KeepStored makes Behind return kept = true if the message is already in the retry queue or
	// dead. The delivery is then acked without running the handler.
	KeepStored bool
	// KeepIdentical is like KeepStored, but applies only if the stored message has the same payload,
	// or an operator has edited it.
	KeepIdentical bool
	// Check makes Behind return [ErrBlocked] instead of storing a blocked message, so that the caller
	// can identify it first. Behind may ignore Check if it already stores the message unchanged.
	Check bool
	// Refuse makes Behind return [ErrBlocked] instead of storing the message, if an earlier message
	// with the same ordering key is unprocessed.
	Refuse bool
	// Blocked is an optional output. Behind sets *Blocked to a function that reports whether the
	// inbox still has an unprocessed message with this message's ordering key.
	Blocked *func(context.Context) bool
	// Lane is an optional output.
	Lane *Lane
}

// ErrIDTaken reports that the row with a message's ID must not be replaced; see identity.Compare.
var ErrIDTaken = errors.New("a message with this ID is already stored")

// ErrSecondPayload is the [ErrIDTaken] for a message that reuses the ID of another payload.
var ErrSecondPayload = fmt.Errorf("%w with another payload", ErrIDTaken)

// ErrBlocked reports that a message cannot be handled yet, because an earlier message with the same
// ordering key is unprocessed; see [Queueing.Refuse].
var ErrBlocked = errors.New("an earlier message with the same ordering key is unprocessed")

// ErrAckDeadline marks the failure of a handler that was still running when the subscriber stopped
// waiting for the ack.
var ErrAckDeadline = errors.New("the handler exceeded the subscriber's ack deadline")

// MissedAckDeadline reports whether the broker's subscriber has canceled the delivery because the
// ack was overdue. It returns false if the subscription is ending. d may be nil.
func (d *Delivery) MissedAckDeadline() bool {
	if d == nil || d.FromInbox || d.Subscription == nil {
		return false
	}
	err := d.Err()
	return err != nil && d.Subscription.Err() == nil && (d.CancelsAtDeadline || errors.Is(err, context.DeadlineExceeded))
}
