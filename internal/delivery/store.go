package delivery

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file has the errors and arguments that the stages exchange with the inbox stores.

// ErrDuplicate is returned by the inbox store's Bury method if the message cannot be marked as
// dead, because it is already processed or was stored by Accept. It wraps inbox.ErrInFlight.
var ErrDuplicate = fmt.Errorf("%w, or the message is already processed or was stored with Accept", inbox.ErrInFlight)

// ErrConflict is returned instead of [ErrDuplicate] if the ID is processed or accepted, but for a different message. It
// wraps ErrDuplicate. The caller must store its message under a "reused-" ID.
var ErrConflict = fmt.Errorf("%w, with other content", ErrDuplicate)

// ErrRowLocked is the [inbox.ErrInFlight] that Bury returns if its wait for the lock on the message's inbox row has
// timed out. It has the same text, but lets the stages tell a lock wait from the other causes of that error.
var ErrRowLocked = fmt.Errorf("%w", inbox.ErrInFlight)

// ErrHadSuccess is returned by Bury if it would run a dead hook, although a success is stored for the message. Bury has
// then changed nothing. The caller repeats it without the hook, and gives [DoubtSucceeded] as the reason.
var ErrHadSuccess = errors.New("the message's leased handler has succeeded in an earlier attempt")

// A NotBegunError is the error of a write whose transaction did not begin, so the write can be repeated.
type NotBegunError struct{ Err error }

func (e NotBegunError) Error() string { return e.Err.Error() }
func (e NotBegunError) Unwrap() error { return e.Err }

// Failure describes a failed delivery, which a store adds to the message's failure count. A caller
// can also record a Failure in advance, before the handler runs, so that the attempt is counted
// even if the process crashes.
type Failure struct {
	Consumer, MessageID string
	// Topic is the topic from which the message was received.
	Topic string
	// Error is the reason for the failure. Stores sanitize and truncate it.
	Error string
	// Counted reports that this delivery was added to the failure count in advance, before the
	// handler ran. The store then records the error without incrementing the count again.
	Counted bool
}

// Postponed is a message to store for a delayed retry after its delivery has failed.
type Postponed struct {
	// Key holds the consumer, message ID and idempotency key under which the failed delivery was
	// deduplicated.
	Key inbox.Key
	// UUID, Topic, Payload and Metadata hold the message in the form in which it was delivered.
	// A store must not modify Payload or Metadata.
	UUID, Topic string
	Payload     []byte
	Metadata    map[string]string
	// OrderingKey is optional. Later messages with the same ordering key are blocked until this
	// message is processed or dead.
	OrderingKey string
	// Error is the reason why the delivery failed. Stores sanitize and truncate it.
	Error string
	// Counted reports that this delivery was added to the failure count in advance, before the
	// handler ran. The store then records the error without incrementing the count again.
	Counted bool
}

// Lease is a delivery's time-limited reservation of a message that is handled outside a
// transaction.
type Lease struct {
	// Receipt is the lease token. It is opaque and unique to each lease. Do not log it.
	Receipt string
	// Left is set when a lease is denied because another delivery holds one ([inbox.InFlight]). It is the
	// time that remains on the other lease, by the database's clock, or 0 if that is unknown.
	Left time.Duration
}

// Details are the last argument of these operations of the inbox store:
//
//   - Fail counts a failed delivery.
//   - Postpone stores a failed message in the retry queue.
//   - Behind stores a message there if an earlier message with its ordering key is unprocessed.
//   - Bury stores a message as dead, and runs its dead hook.
type Details struct {
	// Origin is stored as the header of the message's row.
	rowformat.Origin
	// Digest is that of [inbox.Key], which the arguments of Fail and Bury lack.
	Digest int64
	// UUID and OrderingKey are those of the message. The UUID can differ from the ID of its row.
	UUID, OrderingKey string
	// ContentType, Source and OccurredAt are those of the envelope, if Bury stores a message from Accept.
	ContentType, Source string
	OccurredAt          time.Time
	// TopicKey, if set, is the one ordering key that all messages of the topic get if they are handled one at a time.
	// After a change of the ordering settings, some of the topic's messages can have TopicKey, and others the
	// application's keys. Behind then gives TopicKey to all of them, so that they keep their order.
	TopicKey string
	// RecordKeys is set instead of TopicKey for a record of a partitioned topic.
	RecordKeys RecordKeys
	// Grace is a period that starts at the message's first failure. If the failure being recorded
	// falls within it, the message's attempt count is not incremented.
	Grace time.Duration
	// MinTotalBackoff, if set, returns the minimum total backoff of a message that has failed the given
	// number of times. If less time has passed since the message's first failure, the broker has
	// redelivered it early, so a new failure does not increment the attempt count.
	MinTotalBackoff func(attempts int) time.Duration
	// Queueing has the options of Behind.
	Queueing BehindOptions
	// Tenant is the message's tenant, which the argument of Fail lacks.
	Tenant string
	// CountsInAdvance is set if Fail counts a delivery before its handler runs, so there is no error yet.
	CountsInAdvance bool
	// BrokerMessage, if set, is the message whose failure Fail or Postpone records. If the retry queue already holds
	// that message unchanged, those methods leave the count and due time of its row alone, and return
	// [ErrAlreadyStored] or [ErrRowLeased].
	BrokerMessage *Postponed
	// SkipsStored is set if the caller's handler receives no messages from the retry queue. The rule of BrokerMessage
	// then applies only to a row that is leased or not due yet, because such a row shows that another handler works on
	// it. A row that is already due, such as a replay, may never be delivered, so the caller cannot rely on it.
	SkipsStored bool
	// MaxReturnedCount, if set, is the attempt number with which the delivery was counted before its handler ran. Fail
	// and Postpone return no higher number, although other deliveries of the message may have raised the count since.
	MaxReturnedCount int
	// ProtectOtherPayload forbids replacing the retry of a different message with the same ID. Its dead row is never
	// replaced.
	ProtectOtherPayload bool
	// MovedFrom, if set, is the ID of a retrying or dead row that Bury deletes. If that row is gone, it
	// may have been erased, so Bury changes nothing and returns [inbox.ErrInFlight].
	MovedFrom string
	// ConflictsWith, if set, is the ID that the message of a "reused-" row has arrived with. If that ID is erased, Bury
	// writes nothing and returns [ErrDuplicate].
	ConflictsWith string
	// FailedInHandler is set if the failure that Fail or Postpone records is the handler's. They then set must_run.
	FailedInHandler bool
	// Lease, if set, is the lease that the delivery still holds on the message. Bury releases it in its transaction, so
	// that no duplicate can start before the message is dead.
	Lease Lease
	// MessageID, if set, is the ID under which Bury records the dead hook, so that the hook commits only once. FormerID,
	// if set, is an earlier ID of the same message. A hook that has committed under it does not run again either.
	MessageID, FormerID string
	// KeysStable is set if the application's middlewares are known to leave tenants and idempotency keys unchanged.
	// Bury can then deduplicate the dead hook under a key that was computed before those middlewares.
	KeysStable bool
	// Uncounted makes Postpone leave the failure count and the history unchanged.
	Uncounted bool
	// Hook is the dead hook that Bury runs. If it is nil, Bury runs the hook of the delivery's handler, unless NoHook
	// is set; see [Details.DeadHook].
	Hook   DeadHook
	NoHook bool
	// LimitHook, if set, returns the context with which Bury begins a transaction that runs a dead
	// hook, so that the transaction counts toward the pool's limit.
	LimitHook func(context.Context) context.Context
}

// ToPostponed returns the argument of the store's Postpone and Behind methods. It has the payload and metadata with
// which the delivery began, because the retry passes through the application's middlewares again.
func (d *Delivery) ToPostponed(key inbox.Key, topic string, details Details) Postponed {
	return Postponed{
		Key:         key,
		UUID:        details.UUID,
		Topic:       topic,
		Payload:     d.Original.Payload,
		Metadata:    d.Original.Metadata,
		OrderingKey: details.OrderingKey,
	}
}

// BeginOptions are arguments of the operations that insert inbox rows.
type BeginOptions struct {
	// Claims holds, by message ID, the lease of each message of a batch that is delivered from the inbox table.
	Claims map[string]inbox.Claim
	// Firsts, if set, receives the original of each duplicate.
	Firsts *Firsts
}
