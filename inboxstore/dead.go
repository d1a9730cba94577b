package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// DeadRow describes a dead message (a dead letter) in the inbox.
type DeadRow struct {
	// Seq is the row number. A replayed message gets a new number.
	Seq      int64
	Consumer string
	// Envelope holds the message and the topic from which it was received.
	Envelope outboxstore.Envelope
	// Attempts is the number of failed deliveries.
	Attempts int
	// LastError is the reason why the message is dead. DiedAt is when it was marked as dead, by the
	// database's clock.
	LastError string
	DiedAt    time.Time
	// Compensated reports whether the message's dead hook has committed. Succeeded reports whether
	// its leased handler has returned nil, although the result was not committed. In either case a
	// replay may repeat an effect, so [Store.ReplayAllDead] skips the message by default.
	Compensated, Succeeded bool `json:",omitempty"`
}

// DeadFilter selects dead or retrying messages. A message must match every field that is set. The
// zero value matches all messages.
type DeadFilter struct {
	Consumer, Topic string
	// Tenant selects the messages of this tenant. Letter case matters. [Store.Failing] and
	// [Store.FailureGroups] reject it, because failure counts have no tenant.
	Tenant string
	// Error selects messages whose last error contains this text.
	Error string
	// Group selects messages with similar errors. Set it to the Error field of a group that
	// [Store.FailureGroups] returned.
	Group string
	// Age selects messages that were marked as dead at least this long ago, by the database's
	// clock. For retrying messages, it is measured from the last failure.
	Age time.Duration
	// After selects rows with a greater row number. To get the next page, set it to the Seq of the
	// last row of the previous page.
	After int64
	// Limit is the page size, at most [MaxPage]. Defaults to 100.
	Limit int
	// IncludeCompensated makes [Store.ReplayAllDead] also replay the messages whose dead hook has
	// committed. Their replay may repeat what the hook has undone, such as a refunded payment.
	// Other methods ignore this field.
	IncludeCompensated bool
	// IncludeSucceeded makes [Store.ReplayAllDead] also replay the messages whose leased handler
	// has already returned nil. Their replay repeats the handler's remote calls, such as a charge.
	// Other methods ignore this field.
	IncludeSucceeded bool
}

// MaxPage is the maximum number of rows that are listed in one call, or changed in one
// transaction.
const MaxPage = outboxstore.MaxPage

// Changed holds the number of rows that an operation was asked to change, and the number that it
// changed.
type Changed = outboxstore.Changed

// ErrNoRow is returned by [Store.ReadDead], [Store.ReadWaiting] and [Store.ReadEdited] if no
// message in the requested state has the given row number. The message may have been replayed,
// processed or deleted.
var ErrNoRow = operator.ErrNoRow

// ListDead returns one page of dead messages, ordered by row number. Payloads are omitted; use
// [Store.ReadDead] to get them. A dead message that was later redelivered and processed is not
// listed. One whose ID a different message has taken is listed.
func (s *Store) ListDead(ctx context.Context, filter DeadFilter) ([]DeadRow, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	rows, err := s.operator.ListDead(ctx, operator.Filter(filter))
	return convertAll(rows, func(row operator.DeadRow) DeadRow { return DeadRow(row) }), err
}

// ReadDead returns the dead message with row number seq, including its payload, or [ErrNoRow].
func (s *Store) ReadDead(ctx context.Context, seq int64) (DeadRow, error) {
	if err := s.Validate(); err != nil {
		return DeadRow{}, err
	}

	row, err := s.operator.ReadDead(ctx, seq)
	return DeadRow(row), err
}

// ReplayDead makes dead messages pending again, in order of row number, and the inbox then delivers
// them. Each message gets a full set of attempts and is placed last among the messages with its
// ordering key. A message that is no longer dead, or is a known duplicate, is not changed. If a
// different message has taken its ID, it runs under a "reused-" ID.
func (s *Store) ReplayDead(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.ReplayDead(ctx, seqs...)
}

// ReplayAllDead replays one page of the dead messages that match filter. If no message on a page
// can be replayed, for example because all are duplicates, it continues with the next page.
//
// To replay all matching messages, call it repeatedly until the result's Asked field, the number of
// messages on the page, is less than [DeadFilter.Limit]. If replayed messages may fail again
// meanwhile, set [DeadFilter.Age] so that they are not selected again.
//
// ReplayAllDead skips the messages whose replay may repeat an effect:
//   - a compensated message, unless [DeadFilter.IncludeCompensated] is set
//   - a message whose handler has succeeded, unless [DeadFilter.IncludeSucceeded] is set
//   - a row with a "reused-" ID, or whose ID a different message has taken, because it may
//     duplicate the other message
//
// [Store.ReplayDead] replays any of them. Skipped rows are not part of a page, and do not count in
// Asked or Changed. The last call of a loop reports their total in Skipped. A call that returns a
// full page reports 0.
func (s *Store) ReplayAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}

	return s.operator.ReplayAllDead(ctx, operator.Filter(filter))
}

// DiscardDead deletes dead messages. A message that is no longer dead is skipped and does not count
// as changed.
func (s *Store) DiscardDead(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.DiscardDead(ctx, seqs...)
}

// DiscardAllDead deletes one page of the dead messages that match filter, including those that a
// bulk replay skips. See [Store.ReplayAllDead] for paging.
func (s *Store) DiscardAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}

	return s.operator.DiscardAllDead(ctx, operator.Filter(filter))
}

// Edit describes the changes that [Store.EditDead] applies to a dead message.
type Edit = inbox.Edit

// EditDead changes the payload or metadata of a dead message and replays it under the same ID, as
// [Store.ReplayDead] does. If the message cannot be replayed, nothing is changed. A redelivery of the
// unedited message is still a duplicate.
//
// A copy of the unedited message is saved with the editor's name. [Store.Find] reports the row
// number of that copy, and [Store.ReadEdited] reads it. [Store.Purge] deletes it after 30 days plus
// [Retention.Stored], or never if Retention.Stored is zero or negative.
func (s *Store) EditDead(ctx context.Context, seq int64, m Edit) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}

	return s.operator.EditDead(ctx, seq, m)
}

// EditedRow is the saved original of a dead message that was edited and replayed.
type EditedRow struct {
	// DeadRow is the original message. Its DiedAt field holds the time of the edit.
	DeadRow
	// By names the person who edited the message.
	By string
}

// ReadEdited returns the original of a message that [Store.EditDead] changed. seq is the row number
// of the saved original. ReadEdited returns [ErrNoRow] if there is no such row.
func (s *Store) ReadEdited(ctx context.Context, seq int64) (EditedRow, error) {
	if err := s.Validate(); err != nil {
		return EditedRow{}, err
	}

	row, err := s.operator.ReadEdited(ctx, seq)
	return EditedRow{DeadRow: DeadRow(row.DeadRow), By: row.By}, err
}
