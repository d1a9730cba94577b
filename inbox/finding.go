package inbox

import (
	"errors"
	"fmt"
	"time"
)

// Lookup selects the message that a store's Find method searches for. Set either MessageID or
// IdempotencyKey.
type Lookup struct {
	// MessageID selects the message with this ID. The inbox also reports the "reused-" rows that hold
	// other payloads with this ID. Their [Finding.MessageID] differs from it.
	MessageID string
	// IdempotencyKey and Tenant select the first message that used this idempotency key within the
	// tenant.
	IdempotencyKey, Tenant string
	// Consumer restricts the search to one consumer. Empty means all consumers. The outbox ignores
	// this field.
	Consumer string
	// Latest limits the inbox's search for an IdempotencyKey among dead and retrying messages. On
	// PostgreSQL, the search then reads only about Latest messages with the key, of any tenant, so it
	// can miss a match. Zero means no limit. Other stores and the outbox ignore this field.
	Latest int
}

// Validate checks the lookup and returns all problems joined in one error.
func (l Lookup) Validate() error {
	var errs []error
	switch {
	case l.MessageID == "" && l.IdempotencyKey == "":
		errs = append(errs, errors.New("inbox: Lookup has neither MessageID nor IdempotencyKey; set one of them"))
	case l.MessageID != "" && l.IdempotencyKey != "":
		errs = append(errs, errors.New("inbox: Lookup has both MessageID and IdempotencyKey; set only one of them"))
	}

	if l.Latest < 0 {
		errs = append(errs, fmt.Errorf("inbox: Lookup.Latest is %d; use a positive limit, or 0 to search all messages", l.Latest))
	}

	for _, part := range []struct{ field, value string }{
		{"MessageID", l.MessageID}, {"IdempotencyKey", l.IdempotencyKey}, {"Tenant", l.Tenant}, {"Consumer", l.Consumer},
	} {
		if fault := TextFault(part.value, MaxID); fault != "" {
			errs = append(errs, fmt.Errorf("inbox: Lookup.%s %s", part.field, fault))
		}
	}

	return errors.Join(errs...)
}

// State is the state of a message in one consumer's inbox, or in the outbox for one topic.
type State string

// The states that Find reports.
const (
	// StateHandled means that the message is processed. If [Finding.Seq] is 0, a redelivery is
	// skipped as a duplicate. Otherwise the message is still stored but its deduplication record
	// has been deleted, so a redelivery would run the handler again.
	StateHandled State = "handled"
	// StateAccepted means that the message is pending or scheduled in the inbox. It was accepted or
	// replayed, and has not failed since.
	StateAccepted State = "accepted"
	// StateRunning means that the message is being handled under a lease. A message that comes
	// directly from a broker and is handled in a transaction is never reported as running: it has
	// no lease, and its inbox row is invisible until the transaction commits.
	StateRunning State = "running"
	// StateWaiting means that the message is in the inbox's retry queue. If [Finding.Attempts] is
	// above 0, the message has failed and is retrying. If it is 0, the message was stored during a
	// pause, or behind an earlier message with the same ordering key.
	StateWaiting State = "waiting"
	// StateFailing means that the message is retrying through its broker: it has failed, and the
	// broker is expected to redeliver it.
	StateFailing State = "failing"
	// StateDead means that the message is a dead letter: handling or publishing it has failed
	// permanently or has exhausted its attempts.
	StateDead State = "dead"
	// StateStaged means that the message is pending, scheduled or retrying in the outbox.
	StateStaged State = "staged"
	// StatePublishing means that the outbox message is running: a forwarder has leased it.
	StatePublishing State = "publishing"
	// StatePublished means that the broker has accepted the outbox message.
	StatePublished State = "published"
	// StateEdited marks the saved original of a message that was edited and then replayed or
	// requeued. [Finding.Seq] is the row number of the original.
	StateEdited State = "edited"
)

// Finding describes the state of one message for one consumer, or in the outbox for one topic.
// [Finding.String] formats it as a sentence.
type Finding struct {
	State State
	// Consumer is the consumer that received the message. It is empty for an outbox message.
	Consumer         string
	Topic, MessageID string
	// Tenant and IdempotencyKey identify the message's idempotency key, if it has one.
	Tenant, IdempotencyKey string
	// Seq is the number of the row that stores the message, in the inbox_stored table or in the
	// outbox. It is 0 if the finding comes from a deduplication record or a failure count instead,
	// as it does for most processed messages.
	Seq int64
	// At is a time whose meaning depends on the state:
	//   - For a stored inbox or outbox message that is pending, scheduled, running or retrying, it
	//     is the due time.
	//   - For [StateFailing], it is the time of the last failure.
	//   - Otherwise, it is the time at which the message entered its state.
	At time.Time
	// Until is the time at which the lease of a running message expires.
	Until time.Time
	// Now is the database's time when the finding was read. Compare At and Until with Now rather
	// than with the local clock.
	Now time.Time
	// Attempts is the number of failed deliveries or rejected publish attempts. LastError is the
	// error of the most recent failure.
	Attempts  int
	LastError string
	// By names the person who edited the message. It is set only for [StateEdited].
	By string
	// Erased reports whether the message's payload, metadata and error text have been erased. It stays
	// set for as long as the message is deduplicated.
	Erased bool
	// InboxRowDeleted reports whether a processed or canceled inbox message has lost its deduplication
	// record, for example to a purge, so that a redelivery would be handled again. Only Find sets it.
	InboxRowDeleted bool `json:",omitempty"`
	// Paused reports whether the message's consumer or outbox topic is paused. Blocked reports whether
	// the message waits for another message with its ordering key. Both are set only for an unclaimed
	// message that is due and has no failed attempts. The generated key of a paused backlog does not
	// set Blocked.
	Paused, Blocked bool
	// Compensated reports whether the message's dead hook has committed. Succeeded reports whether
	// its leased handler has returned nil, although the result was not committed. Both are set only
	// for a dead inbox message, whose replay may then repeat an effect.
	Compensated, Succeeded bool `json:",omitempty"`
}

// StateName returns the name that the CLI and the console show for the message's state: pending,
// blocked, paused, scheduled, running, retrying, dead, processed, published or canceled. For the
// original of an edited message, it returns "edited".
func (f Finding) StateName() string {
	switch f.State {
	case StateAccepted, StateWaiting, StateStaged:
		switch {
		case f.Attempts > 0:
			return "retrying"
		case f.At.After(f.Now):
			return "scheduled"
		case f.Paused:
			return "paused"
		case f.Blocked:
			return "blocked"
		}

		return "pending"

	case StateFailing:
		return "retrying"
	case StatePublishing:
		return "running"
	case StateHandled:
		return "processed"
	default:
		return string(f.State)
	}
}
