package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// WaitingRow is a failed message that waits for its next try, as an operator sees it.
type WaitingRow struct {
	// Seq is the row's number.
	Seq      int64
	Consumer string
	// Envelope is the message, with the topic that it came from. DueAt is the time of its next try.
	Envelope outboxstore.Envelope
	// Attempts is how many deliveries have failed.
	Attempts int
	// LastError is the last one's error, and FailedAt its time, by the database's clock. A message that waits behind another one of its
	// ordering key need not have failed.
	LastError string
	FailedAt  time.Time
}

// ListWaiting gives one page of the failed messages that wait for their next try, in order of their numbers and without
// their payloads: ReadWaiting has those. Of the filter Age counts from the last failure. One that was handled meanwhile is
// not among them.
func (s *Store) ListWaiting(ctx context.Context, filter DeadFilter) ([]WaitingRow, error) {
	return inGroup(ctx, filter, func(ctx context.Context, f DeadFilter) ([]WaitingRow, error) { return s.listWaiting(ctx, f, false) },
		func(row WaitingRow) (int64, string) { return row.Seq, row.LastError })
}

// ReadWaiting gives one message that waits for its next try with its payload, or [ErrNoRow].
func (s *Store) ReadWaiting(ctx context.Context, seq int64) (WaitingRow, error) {
	rows, err := s.listWaiting(ctx, DeadFilter{After: seq - 1, Limit: 1}, true)
	switch {
	case err != nil:
		return WaitingRow{}, err
	case len(rows) == 0 || rows[0].Seq != seq:
		return WaitingRow{}, ErrNoRow
	}
	return rows[0], nil
}

// waitsBehind stands for the error of a message that has not failed.
const waitsBehind = "waits behind a failed message of its ordering key"

func (s *Store) listWaiting(ctx context.Context, f DeadFilter, payload bool) (found []WaitingRow, err error) {
	if err := errors.Join(f.prepare(), s.Validate()); err != nil || !s.has("list_postponed") {
		return nil, err
	}
	args := []any{rowformat.RetrySuffix, f.Consumer, f.Topic, f.Error, f.Age.Microseconds(), f.After, f.Limit, payload}
	err = s.read(ctx, func(ctx context.Context) error {
		found = nil
		return s.each(ctx, "list_postponed", args, func(scan func(...any) error) error {
			row, err := scanWaiting(scan)
			found = append(found, row)
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("inboxstore: waiting messages: %w", err)
	}
	return found, nil
}

func scanWaiting(scan func(...any) error) (row WaitingRow, err error) {
	var (
		id, metadata                 string
		key, ordering, ctype, source *string
		payload                      []byte
		due, failed                  storage.Time
	)
	e := &row.Envelope
	err = scan(&row.Seq, &row.Consumer, &e.Topic, &id, &e.Tenant, &key, &ordering, &payload, &metadata, &ctype, &source,
		&due, &row.Attempts, &row.LastError, &failed)
	if err != nil {
		return row, err
	}
	e.IdempotencyKey, e.OrderingKey, e.ContentType, e.Source = deref(key), deref(ordering), deref(ctype), deref(source)
	e.Message = displayed(rowformat.RetryQueue(row.Consumer), id, payload, metadata)
	row.LastError = cmp.Or(row.LastError, waitsBehind)
	e.DueAt, row.FailedAt = due.UTC(), failed.UTC()
	return row, nil
}

// RetryNow lets messages that wait for their next try have it at once. One that waits no longer, or is being tried, is left alone
// and not counted as changed.
func (s *Store) RetryNow(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, queues, err := s.operateDead(ctx, seqs, func(ctx context.Context, page []int64) ([]string, error) {
		if !s.has("retry_now") {
			return nil, nil
		}
		return s.consumers(ctx, "retry_now", seqList(page...))
	})
	for _, queue := range queues {
		wakeConsumer(s, rowformat.Consumer(queue))
	}
	return changed, err
}

// RetryAllNow is [Store.RetryNow] for one page of the messages that a filter selects; see [Store.ReplayAllDead].
func (s *Store) RetryAllNow(ctx context.Context, filter DeadFilter) (Changed, error) {
	return onPage(ctx, filter, s.ListWaiting, waitingNumber, s.RetryNow)
}

// GiveUp makes messages dead at once that wait for their next try. One that waits no longer, or that a delivery is handling or has
// handled, is left alone and not counted as changed.
func (s *Store) GiveUp(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	total := Changed{Asked: len(seqs)}
	consumers := map[string]bool{}
	defer func() { // not earlier, or blocked messages would be delivered before they are given up
		for consumer := range consumers {
			wakeConsumer(s, consumer)
		}
	}()
	for _, seq := range seqs { // each by itself: one whose message somebody is handling stays as it is
		var consumer string
		err := s.write(ctx, func(ctx context.Context, text textFunc) (err error) {
			consumer, err = s.giveUp(ctx, seq, text)
			return err
		})
		switch {
		case errors.Is(err, inbox.ErrInFlight), s.work.Class(err) == dialect.LockTimeout:
		case err != nil:
			return total, fmt.Errorf("inboxstore: waiting messages: %w", err)
		default:
			consumers[consumer] = true
			total.Changed++
		}
	}
	return total, nil
}

// GiveUpAll is [Store.GiveUp] for one page of the messages that a filter selects; see [Store.ReplayAllDead].
func (s *Store) GiveUpAll(ctx context.Context, filter DeadFilter) (Changed, error) {
	return onPage(ctx, filter, s.ListWaiting, waitingNumber, s.GiveUp)
}
