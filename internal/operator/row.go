package operator

import (
	"cmp"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// A Row is a message of the inbox or the outbox, with the facts that decide which actions apply to it.
//
// Queue is empty for an outbox message, and Seq is 0 for a message that is not stored. State is the value in the
// database; users see [Row.StateName].
//
// Some rows are originals. When a user edits a dead message, the store saves the former content as a processed or
// published row, with a suffix on its consumer or topic, and the editor's name at the start of its last error.
type Row struct {
	msgrow.Row

	Now       time.Time // the database's time; if it is zero, the local clock decides whether the row is due
	Hold      string    // "blocked", "paused" or empty; see [Box.MarkHolds]
	Displaced bool      // a different message has taken the ID; see [Box.MarkDisplaced]
	// Compensated and Succeeded are those of [inbox.Finding]; see [Box.MarkRisks]. Succeeded is also set in a
	// row of [Result.Unchanged] whose success has prevented its cancellation.
	Compensated, Succeeded bool
	// Redelivery is the state of the inbox message if another delivery has overtaken the stored row, such as "running"
	// or "processed". Only [Box.Status] sets it.
	Redelivery string

	onlyClaimed      bool   // a process has claimed the inbox message, but has not recorded the start of its delivery
	metadata         string // the column of that name; only [Box.Read] sets it
	hasOutcome       bool   // the list has set Compensated and Succeeded
	listedAsWaiting  bool   // Store.ListWaiting returned the row, so Queue lacks the suffix of a retry queue
	hasStoredError   bool   // the row has an error, even if LastError is empty
	hasFailureRecord bool   // the stored message also has a row in the table of failed deliveries
	scanIndex        int    // which scan found the row, if its list has several; see chainScans
}

// State values that the queries in console.sql compute for a listed row. They are never stored.
const (
	// stateFailureRecord is the state of a failure record, a row of inbox_failures. That table
	// records failed deliveries, so the message itself may not be stored.
	stateFailureRecord = "failing"
	// stateWithFailureRecord is returned for an unclaimed message in inbox_stored that also has a row in the table of
	// failed deliveries. Box.queryList converts it to "accepted" and sets hasFailureRecord. The retrying list reads
	// both tables, and uses that field to show the message only once.
	stateWithFailureRecord = "recorded"
)

// Exists reports whether the message was found. If not, only Seq is set.
func (r Row) Exists() bool { return r.State != "" }

// StateName returns the state that users see, such as "retrying". It is empty if the message does not exist.
func (r Row) StateName() string {
	if r.IsOriginal() {
		return string(inbox.StateEdited)
	}
	return cmp.Or(r.Redelivery, r.Hold, r.StoredStateName())
}

// StoredStateName returns the name of the state that the row's own columns show. A blocked or paused message is
// "pending", and an original is "processed" or "published".
func (r Row) StoredStateName() string { return r.finding().StateName() }

// finding converts r to the type that has the rules for naming a state.
func (r Row) finding() inbox.Finding {
	return inbox.Finding{
		State:     msgstate.FromColumn(r.State),
		Seq:       r.Seq,
		Consumer:  r.Consumer(),
		Topic:     r.Topic,
		MessageID: r.MessageID,
		Attempts:  r.Attempts,
		At:        r.At,
		Now:       r.now(),
	}
}

func (r Row) now() time.Time {
	if r.Now.IsZero() {
		return time.Now()
	}
	return r.Now
}

// Cursor returns the cursor that continues the list after r.
func (r Row) Cursor() Cursor {
	// Most lists break ties in time by message number. Those of failure records and of inbox rows use the consumer
	// and ID instead, because their messages may have no number. A failure record uses them even if it has a number,
	// because its list is sorted by them.
	if r.Seq != 0 && r.State != stateFailureRecord {
		return Cursor{At: r.At, Seq: r.Seq, scanIndex: r.scanIndex}
	}
	return Cursor{At: r.At, consumer: r.Queue, id: r.MessageID}
}

// DecodeOriginal decodes a row that holds the saved original of an edited message. owner is the queue or outbox
// topic without its suffix, who is the user who made the edit, and text is the last error before the edit. For
// any other row, isOriginal is false, and owner and text are the stored values.
func (r Row) DecodeOriginal() (owner, who, text string, isOriginal bool) {
	name := cmp.Or(r.Queue, r.Topic)

	// An original is always stored as finished: "processed" in the inbox, and "forwarded" in the outbox.
	if r.State != "processed" && r.State != "forwarded" {
		return name, "", r.LastError, false
	}
	return rowformat.ParseOriginal(name, r.LastError)
}

// IsOriginal reports whether the row is the original of an edited message.
func (r Row) IsOriginal() bool {
	_, _, _, isOriginal := r.DecodeOriginal()
	return isOriginal
}

// Consumer returns the message's consumer, or "" for an outbox message.
func (r Row) Consumer() string {
	if !r.inInbox() {
		return ""
	}
	owner, _, _, _ := r.DecodeOriginal()

	// The queue is either the consumer's name, or that name with the suffix of its retry queue.
	return rowformat.Consumer(owner)
}

// TopicName returns the message's topic, without the suffix that marks an original in the outbox.
func (r Row) TopicName() string {
	if r.inInbox() {
		return r.Topic
	}
	topic, _, _, _ := r.DecodeOriginal()
	return topic
}

// ConsumerOrTopic returns the name within which the message's ID is unique: its consumer, or its topic in the outbox.
func (r Row) ConsumerOrTopic() string { return cmp.Or(r.Consumer(), r.TopicName()) }

// Due returns the due time of an unfinished message. It is zero for a failed message that only the broker holds.
func (r Row) Due() time.Time {
	// In a failure record, At is the time of the last failure, and Until is the due time.
	if r.State == stateFailureRecord {
		return r.Until
	}
	return r.At
}

// IsDue reports whether the due time of an unfinished message has come.
func (r Row) IsDue() bool { return !r.Due().After(r.now()) }

// HasFailed reports whether the message has a failed attempt since it was stored, replayed or requeued.
func (r Row) HasFailed() bool { return r.Attempts > 0 }

// HasExpiredLease reports whether the message is running under a lease that its process has not renewed in time.
func (r Row) HasExpiredLease() bool { return r.State == "leased" && r.Until.Before(r.now()) }

// OwnsID reports whether the row's ID still means this row. The stores cancel and reschedule by ID, so for an original
// or a displaced row they would change another message.
func (r Row) OwnsID() bool { return !r.IsOriginal() && !r.Displaced }

// Cancelable reports whether the message may be in time for Cancel and Reschedule, which means that its delivery or
// publishing cannot have started. That includes an inbox message that is claimed, but not known to have started.
func (r Row) Cancelable() bool {
	// A requeued message is pending again, but retains the error of a publish that may have reached the broker.
	if !r.inInbox() && r.LastError != "" {
		return false
	}
	return r.onlyClaimed || isCancelableState(r.inInbox(), r.StoredStateName())
}

// isCancelableState reports whether a message in this state may be in time for Cancel and Reschedule. A retrying outbox
// message is too late, because the failed publish may have reached the broker.
func isCancelableState(inInbox bool, state string) bool {
	return state == "pending" || state == "scheduled" || (inInbox && state == "retrying")
}

// isSettledElsewhere reports whether another delivery of the message has finished it.
func (r Row) isSettledElsewhere() bool {
	return r.Redelivery == "processed" || r.Redelivery == "canceled"
}

func (r Row) inInbox() bool { return r.Queue != "" }

func (r Row) isDeadInInbox() bool { return r.inInbox() && r.State == "dead" }

func (r Row) isRetrying() bool { return r.StoredStateName() == "retrying" }

// isUnclaimed reports whether the message is stored and unfinished, and no process has it.
func (r Row) isUnclaimed() bool {
	isStoredRetry := r.State == stateFailureRecord && r.Seq != 0
	return r.State == "accepted" || r.State == "pending" || isStoredRetry
}

// failedBefore is like HasFailed, but also covers an error without a counted attempt, as after a replay.
func (r Row) failedBefore() bool { return r.HasFailed() || r.LastError != "" || r.hasStoredError }

// isWaiting reports whether Store.ListWaiting has the inbox message. The retry queue holds the stored messages that
// came from a broker, which count as waiting even if they have never failed.
func (r Row) isWaiting() bool {
	return r.isUnclaimed() && (r.listedAsWaiting || r.failedBefore() || rowformat.IsRetryQueue(r.Queue))
}

// numbersOf returns the message number of each row.
func numbersOf(rows []Row) []int64 {
	seqs := make([]int64, len(rows))
	for i, r := range rows {
		seqs[i] = r.Seq
	}
	return seqs
}
