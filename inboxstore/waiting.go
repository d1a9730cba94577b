package inboxstore

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// WaitingRow describes a retrying message: a failed message that the inbox stores for a delayed
// retry. It can also describe a broker's message that is blocked behind an earlier message with the
// same ordering key.
type WaitingRow struct {
	// Seq is the row number.
	Seq      int64
	Consumer string
	// Envelope holds the message and the topic from which it was received. Its DueAt field is the
	// time of the next attempt.
	Envelope outboxstore.Envelope
	// Attempts is the number of failed deliveries.
	Attempts int
	// LastError is the error of the last failed delivery, and FailedAt is its time by the
	// database's clock. If the message has not failed, FailedAt is zero. LastError then says that
	// the message waits for its ordering key, or is empty if it has no key or is in a paused backlog.
	LastError string
	FailedAt  time.Time
}

// ListWaiting returns one page of the retrying messages that the inbox stores (see [WaitingRow]),
// ordered by row number. Payloads are omitted; use [Store.ReadWaiting] to get them.
// [DeadFilter.Age] is measured from the last failure. A message that another delivery has since
// processed is not listed.
func (s *Store) ListWaiting(ctx context.Context, filter DeadFilter) ([]WaitingRow, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	rows, err := s.operator.ListWaiting(ctx, operator.Filter(filter))
	return convertAll(rows, func(row operator.WaitingRow) WaitingRow { return WaitingRow(row) }), err
}

// ReadWaiting returns the retrying message with row number seq, including its payload, or
// [ErrNoRow].
func (s *Store) ReadWaiting(ctx context.Context, seq int64) (WaitingRow, error) {
	if err := s.Validate(); err != nil {
		return WaitingRow{}, err
	}

	row, err := s.operator.ReadWaiting(ctx, seq)
	return WaitingRow(row), err
}

// RetryNow makes retrying messages due immediately, skipping the rest of their backoff. A message
// that is already due, is running, or is no longer retrying is skipped and does not count as
// changed.
func (s *Store) RetryNow(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.RetryNow(ctx, seqs...)
}

// RetryAllNow calls [Store.RetryNow] for one page of the retrying messages that match filter. See
// [Store.ReplayAllDead] for paging.
func (s *Store) RetryAllNow(ctx context.Context, filter DeadFilter) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}

	return s.operator.RetryAllNow(ctx, operator.Filter(filter))
}

// GiveUp marks retrying messages as dead immediately. It also applies to a message whose lease has
// expired, even if that message has never failed; [Store.Find] returns its number. The messages
// retain their payloads, and no dead hook runs.
//
// Any other message is skipped and does not count as changed. So is a message whose lease is
// current, or whose handler's transaction is still open. A handler that continues after its message
// was given up cannot commit. In leased mode, a replay repeats that handler's external calls.
//
// GiveUp starts with the highest numbers, so that it unblocks none of the given messages.
func (s *Store) GiveUp(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.GiveUp(ctx, seqs...)
}

// GiveUpAll calls [Store.GiveUp] for one page of the retrying messages that match filter. See
// [Store.ReplayAllDead] for paging.
func (s *Store) GiveUpAll(ctx context.Context, filter DeadFilter) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}

	return s.operator.GiveUpAll(ctx, operator.Filter(filter))
}
