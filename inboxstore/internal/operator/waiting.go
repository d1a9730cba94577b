package operator

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// WaitingRow describes a stored message that is retrying or blocked.
// It converts to inboxstore.WaitingRow, which describes the fields.
type WaitingRow struct {
	Seq       int64
	Consumer  string
	Envelope  outboxstore.Envelope
	Attempts  int
	LastError string
	FailedAt  time.Time
}

// ListWaiting returns one page of retrying messages, without their payloads.
func (s *Operator) ListWaiting(ctx context.Context, filter Filter) ([]WaitingRow, error) {
	list := func(ctx context.Context, f Filter) ([]WaitingRow, error) {
		return s.queryWaiting(ctx, f, withoutPayload)
	}
	return listInGroup(ctx, filter, list, func(row WaitingRow) (int64, string) {
		// listInGroup matches this text against the filter's group. A message that has not failed gets blockedErrorText,
		// so that it does not join the group of messages that failed with an empty error.
		return row.Seq, cmp.Or(row.LastError, blockedErrorText)
	})
}

// ReadWaiting returns the retrying message in row seq, or [ErrNoRow].
func (s *Operator) ReadWaiting(ctx context.Context, seq int64) (WaitingRow, error) {
	// Read the one-row page that starts at seq. If that message is not retrying, the page holds a later one.
	rows, err := s.queryWaiting(ctx, Filter{After: seq - 1, Limit: 1}, withPayload)
	if err != nil {
		return WaitingRow{}, err
	}
	if len(rows) == 0 || rows[0].Seq != seq {
		return WaitingRow{}, ErrNoRow
	}

	return rows[0], nil
}

// blockedErrorText is the error text shown for a message that has not failed, but waits for an earlier
// message with the same ordering key.
const blockedErrorText = msgstate.NeverFailedText

// queryWaiting returns one page of retrying messages, with their payloads if payload is set. The caller must have
// set the filter's limit, usually with setDefaultsAndValidate. The filter's Group is not applied here; see listInGroup.
func (s *Operator) queryWaiting(ctx context.Context, f Filter, payload bool) (found []WaitingRow, err error) {
	// The statement selects the pending and running rows of inbox_stored that are in a retry queue or have an error
	// text. It omits the messages that another delivery has processed.
	args := []any{
		rowformat.RetrySuffix, f.Consumer, f.Topic, f.Error, f.Age.Microseconds(), f.After, f.Limit, payload, f.Tenant,
	}
	found, err = sqlrun.AllInNewTx(ctx, s.db, "list_retrying", args, scanWaiting, uow.ReadOnly())
	return found, inboxtx.Wrap("list retrying messages", err)
}

// scanWaiting reads a row of the statement list_retrying.
func scanWaiting(scan sqlrun.Scan) (row WaitingRow, err error) {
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

	e.IdempotencyKey = inboxtx.Deref(key)
	e.OrderingKey = inboxtx.Deref(ordering)
	e.ContentType = inboxtx.Deref(ctype)
	e.Source = inboxtx.Deref(source)

	// The statement does not return the queue. Either name will do, because both queues use the same metadata header.
	e.Message = displayedMessage(rowformat.RetryQueue(row.Consumer), id, payload, metadata)

	// A message with an ordering key but no error was stored only to wait for an earlier message. CanBlock excludes
	// the generated key of a paused backlog.
	if rowformat.CanBlock(e.OrderingKey) {
		row.LastError = cmp.Or(row.LastError, blockedErrorText)
	}

	e.DueAt = due.UTC()
	row.FailedAt = failed.UTC()
	return row, nil
}

// RetryNow makes the rows due, and wakes their consumers' subscribers in all processes. It skips the rows that stay
// locked.
func (s *Operator) RetryNow(ctx context.Context, seqs ...int64) (outboxstore.Changed, error) {
	// The statement sets the due time to now for each pending row that has an error and is not due yet. It returns the
	// queue name of each changed row, which for a retry queue differs from the consumer's name.
	changed, queues, err := s.changeInPages(ctx, seqs, func(ctx context.Context, page []int64) ([]string, error) {
		return inboxtx.QueryNames(ctx, s.db, "retry_now", inboxtx.SeqList(page...))
	})
	consumers := make([]string, len(queues))
	for i, queue := range queues {
		consumers[i] = rowformat.Consumer(queue)
	}

	// Wake even after an error, because the earlier transactions have committed.
	s.listeners.WakeEverywhere(ctx, consumers...)
	return changed, err
}

// RetryAllNow makes one page of the retrying messages that match filter due.
func (s *Operator) RetryAllNow(ctx context.Context, filter Filter) (outboxstore.Changed, error) {
	return changeMatchingPage(ctx, filter, s.ListWaiting, waitingSeq, s.RetryNow)
}

// GiveUp implements [inboxstore.Store.GiveUp], in pages of at most MaxPage rows. Marking a message as dead unblocks the next
// message with its ordering key. If that message were in a later page, it could start before it is marked too.
// GiveUp therefore starts with the last page, and wakes the subscribers only at the end.
func (s *Operator) GiveUp(ctx context.Context, seqs ...int64) (outboxstore.Changed, error) {
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	total := outboxstore.Changed{Asked: len(seqs)}
	consumers := map[string]bool{}
	defer func() {
		s.listeners.WakeEverywhere(ctx, slices.Collect(maps.Keys(consumers))...)
	}()

	for _, page := range slices.Backward(slices.Collect(slices.Chunk(seqs, outboxstore.MaxPage))) {
		consumerOfEachRow, err := s.giveUpPage(ctx, page)
		total.Changed += len(consumerOfEachRow)

		for _, consumer := range consumerOfEachRow {
			consumers[consumer] = true
		}

		if err != nil {
			return total, inboxtx.Wrap("mark retrying message as dead", err)
		}
	}

	return total, nil
}

// giveUpPage marks messages as dead and returns the consumer of each. It uses one transaction if
// possible. After a lock timeout or repeated deadlocks, it divides the page, so that a locked message
// does not affect the others.
func (s *Operator) giveUpPage(ctx context.Context, page []int64) (consumers []string, _ error) {
	var rest []int64
	err := inboxtx.WriteSeparately(ctx, s.db, func(ctx context.Context, escape inboxtx.Escape) (err error) {
		consumers, rest, err = s.retries.GiveUp(ctx, page, escape)
		return err
	})

	class := s.db.Work().Class(err)
	isLocked := class == dialect.LockTimeout
	if len(page) > 1 && (isLocked || class == dialect.Retryable) {
		return s.giveUpParts(ctx, page)
	}
	if len(page) == 1 && (isLocked || errors.Is(err, inbox.ErrInFlight)) {
		return nil, nil // the message is locked, or another delivery is running or has taken effect
	}
	if err != nil {
		return nil, err
	}

	// Each of these rows needs a transaction of its own.
	for _, seq := range rest {
		more, err := s.giveUpPage(ctx, []int64{seq})
		if err != nil {
			return consumers, err
		}
		consumers = append(consumers, more...)
	}

	return consumers, nil
}

// giveUpParts divides a page, and gives up each part separately. It starts with the highest numbers, so that it
// unblocks no message of the page.
func (s *Operator) giveUpParts(ctx context.Context, page []int64) (consumers []string, _ error) {
	for _, part := range slices.Backward(dividePage(page)) {
		more, err := s.giveUpPage(ctx, part)
		consumers = append(consumers, more...) // these have committed, even if there is an error
		if err != nil {
			return consumers, err
		}
	}

	return consumers, nil
}

// GiveUpAll marks one page of the retrying messages that match filter as dead.
func (s *Operator) GiveUpAll(ctx context.Context, filter Filter) (outboxstore.Changed, error) {
	return changeMatchingPage(ctx, filter, s.ListWaiting, waitingSeq, s.GiveUp)
}
