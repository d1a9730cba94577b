package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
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

// waitingRow describes a stored message that is retrying or blocked.
// It converts to inboxstore.WaitingRow, which describes the fields.
type waitingRow struct {
	Seq       int64
	Consumer  string
	Envelope  outboxstore.Envelope
	Attempts  int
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

	rows, err := s.operator.listWaitingPage(ctx, deadFilter(filter))
	return convertAll(rows, func(row waitingRow) WaitingRow { return WaitingRow(row) }), err
}

// listWaitingPage returns one page of retrying messages, without their payloads.
func (s *sqlOperator) listWaitingPage(ctx context.Context, filter deadFilter) ([]waitingRow, error) {
	list := func(ctx context.Context, f deadFilter) ([]waitingRow, error) {
		return s.listWaiting(ctx, f, withoutPayload)
	}
	return listInGroup(ctx, filter, list, func(row waitingRow) (int64, string) {
		// listInGroup matches this text against the filter's group. A message that has not failed gets blockedErrorText,
		// so that it does not join the group of messages that failed with an empty error.
		return row.Seq, cmp.Or(row.LastError, blockedErrorText)
	})
}

// ReadWaiting returns the retrying message with row number seq, including its payload, or
// [ErrNoRow].
func (s *Store) ReadWaiting(ctx context.Context, seq int64) (WaitingRow, error) {
	if err := s.Validate(); err != nil {
		return WaitingRow{}, err
	}

	row, err := s.operator.readWaiting(ctx, seq)
	return WaitingRow(row), err
}

// readWaiting returns the retrying message in row seq, or [errNoRow].
func (s *sqlOperator) readWaiting(ctx context.Context, seq int64) (waitingRow, error) {
	// Read the one-row page that starts at seq. If that message is not retrying, the page holds a later one.
	rows, err := s.listWaiting(ctx, deadFilter{After: seq - 1, Limit: 1}, withPayload)
	if err != nil {
		return waitingRow{}, err
	}
	if len(rows) == 0 || rows[0].Seq != seq {
		return waitingRow{}, errNoRow
	}

	return rows[0], nil
}

// blockedErrorText is the error text shown for a message that has not failed, but waits for an earlier
// message with the same ordering key.
const blockedErrorText = msgstate.NeverFailedText

// expiredLeaseErrorText is the error that GiveUp stores for a message whose lease has expired, unless it has an error.
const expiredLeaseErrorText = "given up after its lease had expired"

// listWaiting returns one page of retrying messages, with their payloads if payload is set. The caller must have
// set the filter's limit, usually with setDefaultsAndValidate. The filter's Group is not applied here; see listInGroup.
func (s *sqlOperator) listWaiting(ctx context.Context, f deadFilter, payload bool) (found []waitingRow, err error) {
	// The statement selects the pending and running rows of inbox_stored that are in a retry queue or have an error
	// text. It omits the messages that another delivery has processed.
	args := []any{
		rowformat.RetrySuffix, f.Consumer, f.Topic, f.Error, f.Age.Microseconds(), f.After, f.Limit, payload, f.Tenant,
	}
	found, err = sqlrun.AllInNewTx(ctx, s.db, "list_retrying", args, scanWaiting, uow.ReadOnly())
	return found, wrap("list retrying messages", err)
}

// scanWaiting reads a row of the statement list_retrying.
func scanWaiting(scan sqlrun.Scan) (row waitingRow, err error) {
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

	e.IdempotencyKey = deref(key)
	e.OrderingKey = deref(ordering)
	e.ContentType = deref(ctype)
	e.Source = deref(source)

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

// RetryNow makes retrying messages due immediately, skipping the rest of their backoff. A message
// that is already due, is running, or is no longer retrying is skipped and does not count as
// changed.
func (s *Store) RetryNow(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.retryNow(ctx, seqs...)
}

// retryNow makes the rows due, and wakes their consumers' subscribers in all processes. It skips the rows that stay
// locked.
func (s *sqlOperator) retryNow(ctx context.Context, seqs ...int64) (outboxstore.Changed, error) {
	// The statement sets the due time to now for each pending row that has an error and is not due yet. It returns the
	// queue name of each changed row, which for a retry queue differs from the consumer's name.
	changed, queues, err := s.changeInPages(ctx, seqs, func(ctx context.Context, page []int64) ([]string, error) {
		return queryConsumers(ctx, s.db, "retry_now", seqList(page...))
	})
	consumers := make([]string, len(queues))
	for i, queue := range queues {
		consumers[i] = rowformat.Consumer(queue)
	}

	// Wake even after an error, because the earlier transactions have committed.
	s.listeners.wakeEverywhere(ctx, consumers...)
	return changed, err
}

// RetryAllNow calls [Store.RetryNow] for one page of the retrying messages that match filter. See
// [Store.ReplayAllDead] for paging.
func (s *Store) RetryAllNow(ctx context.Context, filter DeadFilter) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}

	return s.operator.retryAllNow(ctx, deadFilter(filter))
}

// retryAllNow makes one page of the retrying messages that match filter due.
func (s *sqlOperator) retryAllNow(ctx context.Context, filter deadFilter) (outboxstore.Changed, error) {
	return changeMatchingPage(ctx, filter, s.listWaitingPage, waitingSeq, s.retryNow)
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
	return s.operator.giveUpRows(ctx, seqs...)
}

// giveUpRows implements [Store.GiveUp], in pages of at most MaxPage rows. Marking a message as dead unblocks the next
// message with its ordering key. If that message were in a later page, it could start before it is marked too.
// giveUpRows therefore starts with the last page, and wakes the subscribers only at the end.
func (s *sqlOperator) giveUpRows(ctx context.Context, seqs ...int64) (outboxstore.Changed, error) {
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	total := outboxstore.Changed{Asked: len(seqs)}
	consumers := map[string]bool{}
	defer func() {
		s.listeners.wakeEverywhere(ctx, slices.Collect(maps.Keys(consumers))...)
	}()

	for _, page := range slices.Backward(slices.Collect(slices.Chunk(seqs, outboxstore.MaxPage))) {
		consumerOfEachRow, err := s.giveUpPage(ctx, page)
		total.Changed += len(consumerOfEachRow)

		for _, consumer := range consumerOfEachRow {
			consumers[consumer] = true
		}

		if err != nil {
			return total, wrap("mark retrying message as dead", err)
		}
	}

	return total, nil
}

// giveUpPage marks messages as dead and returns the consumer of each. It uses one transaction if
// possible. After a lock timeout or repeated deadlocks, it divides the page, so that a locked message
// does not affect the others.
func (s *sqlOperator) giveUpPage(ctx context.Context, page []int64) (consumers []string, _ error) {
	var rest []int64
	err := writeSeparately(ctx, s.db, func(ctx context.Context, escape escapeFunc) (err error) {
		consumers, rest, err = s.retries.giveUp(ctx, page, escape)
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
func (s *sqlOperator) giveUpParts(ctx context.Context, page []int64) (consumers []string, _ error) {
	for _, part := range slices.Backward(dividePage(page)) {
		more, err := s.giveUpPage(ctx, part)
		consumers = append(consumers, more...) // these have committed, even if there is an error
		if err != nil {
			return consumers, err
		}
	}

	return consumers, nil
}

// GiveUpAll calls [Store.GiveUp] for one page of the retrying messages that match filter. See
// [Store.ReplayAllDead] for paging.
func (s *Store) GiveUpAll(ctx context.Context, filter DeadFilter) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}

	return s.operator.giveUpAll(ctx, deadFilter(filter))
}

// giveUpAll marks one page of the retrying messages that match filter as dead.
func (s *sqlOperator) giveUpAll(ctx context.Context, filter deadFilter) (outboxstore.Changed, error) {
	return changeMatchingPage(ctx, filter, s.listWaitingPage, waitingSeq, s.giveUpRows)
}
