package delivery

import (
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// OrderingPlan configures the backoff of a subscription that delivers in order. A failed message is stored
// in the retry queue under an ordering key, so that later messages queue behind it. The zero value
// leaves the failed message unacked in the broker instead.
type OrderingPlan struct {
	// DefaultKey is the ordering key for a message that has none. It names the message's partition or
	// topic.
	DefaultKey string
	// AckDelay is the longest time that the ack is delayed after a message is stored in the retry
	// queue. The wait ends sooner once all messages with its ordering key are processed. The delay
	// keeps the broker's backlog from moving into the database.
	AckDelay time.Duration
	// LeavesUnacked keeps a failed message, or one that must wait for an earlier message, unacked in the
	// broker instead of storing it. A message near the broker's delivery limit is still stored.
	LeavesUnacked bool
	// KeepsContext is set with LeavesUnacked if the message's context has values that a retry from the inbox would
	// lack. The message then stays unacked whatever its ordering key is, and even if that delays other messages.
	KeepsContext bool
	// ApplicationKey is the ordering key that the router's SubscriberConfig.OrderingKey has given the message.
	ApplicationKey string
	// TopicKey is the DefaultKey that the subscription has, or would have, if it delivers one message at a time
	// without the application's ordering keys. See [Details.TopicKey].
	TopicKey string
	// Backlog is set instead of DefaultKey if messages arrive one at a time but may overtake a failed message.
	Backlog *Backlog
	// RecordKeys is set for a record that has a key, unless the application chooses the ordering keys.
	// If DefaultKey is empty, the record's key is the message's ordering key.
	RecordKeys RecordKeys
	// Partitioned is set for watermill-kafka, which may have replaced a subscriber that orders by key;
	// see [BehindOptions.OnlyAheadOfOffset].
	Partitioned bool
	// ArrivedAt is [BrokerInfo.ArrivedAt]. The attempts stage uses [Summaries] only if it is set.
	ArrivedAt time.Time
}

// RecordKeys are the two ordering keys under which a record of a partitioned topic can be stored. The
// choice depends on the subscriber, which can change in a rolling deployment. The inbox store's Behind
// method therefore keeps all stored messages of one record key together: under Record while the retry
// queue has that key, and otherwise under Partition while the retry queue has that key.
type RecordKeys struct{ Record, Partition string }

// BehindOptions holds options for the inbox store's Behind method, which stores a message behind an
// earlier, unprocessed message with the same ordering key. A store that ignores these options still
// preserves the order.
type BehindOptions struct {
	// AlwaysStore makes Behind store the message in the retry queue even if no earlier message with its
	// ordering key is unprocessed.
	AlwaysStore bool
	// AckIfStoredFirst applies to a redelivered message whose copy in the retry queue is the first of its
	// ordering key. Behind then returns kept = true, so the redelivery is acked without running the
	// handler, and the copy waits for its full backoff.
	AckIfStoredFirst bool
	// AckIfStored makes Behind return kept = true if the message is already in the retry queue or
	// dead. The delivery is then acked without running the handler.
	AckIfStored bool
	// AckIfStoredUnchanged is like AckIfStored, but applies only if the stored message has the same payload,
	// or an operator has edited it.
	AckIfStoredUnchanged bool
	// OnlyAheadOfOffset limits AckIfStoredUnchanged to a stored message with rowformat.Origin.AheadOfOffset.
	OnlyAheadOfOffset bool
	// FailIfBlocked makes Behind return [ErrBlocked] instead of storing the message, if an earlier message
	// with the same ordering key is unprocessed.
	FailIfBlocked bool
}

// ErrIDTaken reports that the row with a message's ID must not be replaced; see identity.Compare.
var ErrIDTaken = errors.New("a message with this ID is already stored")

// ErrSecondPayload is the [ErrIDTaken] for a message that reuses the ID of another payload.
var ErrSecondPayload = fmt.Errorf("%w with another payload", ErrIDTaken)

// ErrBlocked reports that a message cannot be handled yet, because an earlier message with the same
// ordering key is unprocessed; see [BehindOptions.FailIfBlocked].
var ErrBlocked = errors.New("an earlier message with the same ordering key is unprocessed")

// ErrRowLeased reports that a broker's copy of a stored message cannot be acked yet. A subscriber has leased the
// row, and may delete it without processing the message.
var ErrRowLeased = fmt.Errorf("%w: its stored copy is being delivered", inbox.ErrInFlight)

// ErrAlreadyStored reports that a delivery was not counted, because it is a copy of a stored message;
// see [Details.BrokerMessage].
var ErrAlreadyStored = errors.New("the inbox already stores the message")
