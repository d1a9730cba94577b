package inbox

import (
	"errors"
	"fmt"
)

// ErrErasureIncomplete is returned by an erasure that has done all it can, but may have missed some of
// the selected data. The error's text says why, and what to do. The result counts the completed work,
// so erase the other store before you return this error.
var ErrErasureIncomplete = errors.New("the erasure is incomplete")

// Erasure selects the messages whose data a store's Erase method removes. Set MessageID, Tenant or
// both. A message must match every field that is set.
//
// An erased message keeps its ID, tenant, idempotency key, consumer, topic, times and the name of
// its editor until it is purged. Its deduplication records, its times of cancellation and erasure,
// and its count of publish errors also remain until then. A broker's message that was never stored
// has no payload to erase.
type Erasure struct {
	// MessageID selects the messages with this ID. The inbox generates an ID for a message whose own ID
	// is invalid or was changed by a middleware. An erasure by ID uses indexes. It also finds a leased
	// handler's message during its first delivery, but cannot undo its external effects. It includes the
	// "reused-" rows that hold other payloads with this ID.
	MessageID string
	// Tenant selects the messages of this tenant. The original of an edited message has the tenant that
	// the message had at the time of the edit. A broker's message is also selected if its consumer has
	// recorded the tenant on another delivery or in the attempt history.
	Tenant string
	// Consumer restricts the inbox's erasure to one consumer. The outbox ignores it. Messages stored
	// before a rename have the former name.
	Consumer string
	// Topic restricts the outbox's erasure to one topic. The inbox ignores it.
	Topic string
	// FinishedOnly spares unfinished and dead messages, which are otherwise canceled. They keep all of
	// their data, and can still run or be replayed. [EraseResult.Spared] counts them.
	FinishedOnly bool
	// DryRun counts the data that would be erased, and changes nothing.
	DryRun bool
}

// Validate checks the erasure and returns all problems joined in one error.
func (e Erasure) Validate() error {
	var errs []error
	if e.MessageID == "" && e.Tenant == "" {
		errs = append(errs, errors.New("inbox: Erasure has neither MessageID nor Tenant; set at least one of them"))
	}

	for _, part := range []struct{ field, value string }{
		{"MessageID", e.MessageID}, {"Tenant", e.Tenant}, {"Consumer", e.Consumer}, {"Topic", e.Topic},
	} {
		if fault := TextFault(part.value, MaxID); fault != "" {
			errs = append(errs, fmt.Errorf("inbox: Erasure.%s %s", part.field, fault))
		}
	}

	return errors.Join(errs...)
}

// EraseResult counts the data that an erasure removed, or that a dry run would remove.
type EraseResult struct {
	// Messages is the number of stored messages, including the originals of edited messages. It
	// does not include messages that were already erased.
	Messages int
	// Canceled is how many of those messages were not yet processed or published. Erasing cancels
	// them, because a message cannot be delivered without its payload.
	Canceled int
	// Spared is the number of unfinished and dead messages that were not erased because of
	// [Erasure.FinishedOnly]. Repeat the erasure after they have finished.
	Spared int `json:",omitempty"`
	// Unfinished lists up to 100 of the messages that Canceled or Spared counts.
	Unfinished []UnfinishedMessage `json:",omitempty"`
	// Errors is the number of error texts that were stored apart from their messages.
	Errors int
	// Unattributed is the number of messages that were not erased because their tenant is unknown.
	// They are stored broker messages, unfinished or dead, that have no tenant and have not passed the
	// application's middlewares, which can set one. Repeat the erasure after they have run, or erase
	// them by ID. Only the inbox counts them, and only if [Erasure.Tenant] is set. Outside a handler, dead
	// hook or transaction, they cause [ErrErasureIncomplete].
	Unattributed int `json:",omitempty"`
}

// UnfinishedMessage identifies an unfinished or dead message that an erasure cancels or spares. It
// holds none of the data that an erasure removes.
type UnfinishedMessage struct {
	// State is the state that the message had before the erasure, as Find reports it.
	State State
	// Consumer is the consumer that received the message. It is empty for an outbox message.
	Consumer         string
	Topic, MessageID string
	// Seq is the number of the row that stored the message. It is 0 if only the broker has the message.
	Seq int64
}
