package inboxstore

import (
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
}

// DeadFilter selects dead or retrying messages. A message must match every field that is set. The
// zero value matches all messages.
type DeadFilter struct {
	Consumer, Topic string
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
}

// MaxPage is the maximum number of rows that are listed in one call, or replayed or discarded in
// one transaction.
const MaxPage = outboxstore.MaxPage

func (f *DeadFilter) prepare() error {
	if f.Limit == 0 {
		f.Limit = 100
	}
	var errs []error
	fault := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("inboxstore: DeadFilter."+format, args...))
	}
	for _, text := range []struct{ field, value string }{{"Consumer", f.Consumer}, {"Topic", f.Topic}, {"Error", f.Error}, {"Group", f.Group}} {
		if found := inbox.TextFault(text.value, MaxErrorLength); found != "" {
			fault("%s %s", text.field, found)
		}
	}
	if f.Age < 0 {
		fault("Age is %s; use at least 0", f.Age)
	}
	if f.Limit < 1 || f.Limit > MaxPage {
		fault("Limit is %d; use 1 to %d", f.Limit, MaxPage)
	}
	return errors.Join(errs...)
}

// Changed holds the number of rows that an operation was asked to change, and the number that it
// changed.
type Changed = outboxstore.Changed

// ErrNoRow is returned by [Store.ReadDead], [Store.ReadWaiting] and [Store.ReadEdited] if no
// message in the requested state has the given row number. The message may have been replayed,
// processed or deleted.
var ErrNoRow = errors.New("inboxstore: message not found")

// ListDead returns one page of dead messages, ordered by row number. Payloads are omitted; use
// [Store.ReadDead] to get them. A dead message that was later redelivered and processed is not
// listed.
func (s *Store) ListDead(ctx context.Context, filter DeadFilter) ([]DeadRow, error) {
	rows, err := inGroup(ctx, filter, func(ctx context.Context, f DeadFilter) ([]DeadRow, error) { return s.listDead(ctx, f, false) },
		func(row DeadRow) (int64, string) { return row.Seq, row.LastError })
	if err != nil {
		return nil, fmt.Errorf("inboxstore: list dead messages: %w", err)
	}
	return rows, nil
}

// ReadDead returns the dead message with row number seq, including its payload, or [ErrNoRow].
func (s *Store) ReadDead(ctx context.Context, seq int64) (DeadRow, error) {
	rows, err := s.listDead(ctx, DeadFilter{After: seq - 1, Limit: 1}, true)
	switch {
	case err != nil:
		return DeadRow{}, fmt.Errorf("inboxstore: read dead message: %w", err)
	case len(rows) == 0 || rows[0].Seq != seq:
		return DeadRow{}, ErrNoRow
	}
	return rows[0], nil
}

func (s *Store) listDead(ctx context.Context, f DeadFilter, payload bool) (found []DeadRow, err error) {
	if err := errors.Join(f.prepare(), s.Validate()); err != nil {
		return nil, err
	}
	args := []any{f.Consumer, f.Topic, f.Error, f.Age.Microseconds(), f.After, f.Limit, payload}
	err = s.read(ctx, func(ctx context.Context) error {
		found = nil
		return s.each(ctx, "list_dead", args, func(scan func(...any) error) error {
			row, err := scanDead(scan)
			found = append(found, row)
			return err
		})
	})
	return found, err
}

func scanDead(scan func(...any) error) (row DeadRow, err error) {
	var (
		id, metadata                 string
		key, ordering, ctype, source *string
		payload                      []byte
		occurred, died               storage.Time
	)
	e := &row.Envelope
	err = scan(&row.Seq, &row.Consumer, &e.Topic, &id, &e.Tenant, &key, &ordering, &payload, &metadata, &ctype, &source,
		&occurred, &row.Attempts, &row.LastError, &died)
	if err != nil {
		return row, err
	}
	e.IdempotencyKey, e.OrderingKey, e.ContentType, e.Source = deref(key), deref(ordering), deref(ctype), deref(source)
	consumer, _, _, _ := rowformat.ParseOriginal(row.Consumer, row.LastError)
	e.Message = displayed(consumer, id, payload, metadata)
	e.OccurredAt, row.DiedAt = occurred.UTC(), died.UTC()
	return row, nil
}

// ReplayDead makes dead messages pending again, in order of row number, and the inbox then delivers
// them. Each message gets a full set of attempts and is placed last among the messages with its
// ordering key. A message that is no longer dead, or is a known duplicate, is not changed.
func (s *Store) ReplayDead(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, consumers, err := s.operateDead(ctx, seqs, s.replay)
	s.wakeEverywhere(ctx, consumers...)
	return changed, err
}

// ReplayAllDead replays one page of the dead messages that match filter. If no message on a page
// can be replayed, for example because all are duplicates, it continues with the next page.
//
// To replay all matching messages, call it repeatedly until the result's Asked field, the number of
// messages on the page, is less than [DeadFilter.Limit]. If replayed messages may fail again
// meanwhile, set [DeadFilter.Age] so that they are not selected again.
func (s *Store) ReplayAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return onPage(ctx, filter, s.ListDead, deadNumber, s.ReplayDead)
}

// DiscardDead deletes dead messages. A message that is no longer dead is skipped and does not count
// as changed.
func (s *Store) DiscardDead(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, _, err := s.operateDead(ctx, seqs, func(ctx context.Context, page []int64) ([]string, error) {
		return s.consumers(ctx, "discard_dead", seqList(page...))
	})
	return changed, err
}

// DiscardAllDead deletes one page of the dead messages that match filter. See [Store.ReplayAllDead]
// for paging.
func (s *Store) DiscardAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return onPage(ctx, filter, s.ListDead, deadNumber, s.DiscardDead)
}

// deadOperation changes the rows with the given numbers. It returns the consumer of each row that
// it changed.
type deadOperation func(ctx context.Context, seqs []int64) (consumers []string, err error)

// operateDead runs an operation on the given rows, in transactions of at most MaxPage rows. It
// returns the consumers whose rows were changed.
func (s *Store) operateDead(ctx context.Context, seqs []int64, operation deadOperation) (total Changed, consumers []string, err error) {
	if err := s.Validate(); err != nil {
		return total, nil, err
	}
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	total.Asked = len(seqs)
	for page := range slices.Chunk(seqs, MaxPage) {
		changed, err := s.operatePage(ctx, page, operation)
		total.Changed += len(changed)
		consumers = append(consumers, changed...)
		if err != nil {
			return total, consumers, fmt.Errorf("inboxstore: change stored messages: %w", err)
		}
	}
	slices.Sort(consumers)
	return total, slices.Compact(consumers), nil
}

// operatePage runs an operation in one transaction and returns the consumer of each changed row.
// After a lock timeout, it retries the rows one at a time and skips those that time out again.
func (s *Store) operatePage(ctx context.Context, page []int64, operation deadOperation) (changed []string, err error) {
	err = s.own(ctx, func(ctx context.Context) (err error) {
		changed, err = operation(ctx, page)
		return err
	})
	switch {
	case err == nil:
		return changed, nil
	case s.work.Class(err) != dialect.LockTimeout:
		return nil, err
	case len(page) == 1:
		return nil, nil
	}
	changed = nil
	for one := range slices.Chunk(page, 1) {
		more, err := s.operatePage(ctx, one, operation)
		if err != nil {
			return changed, err
		}
		changed = append(changed, more...)
	}
	return changed, nil
}

// consumers runs a statement that returns consumer names.
func (s *Store) consumers(ctx context.Context, name string, args ...any) (consumers []string, err error) {
	err = s.each(ctx, name, args, func(scan func(...any) error) error {
		var consumer string
		err := scan(&consumer)
		consumers = append(consumers, consumer)
		return err
	})
	return consumers, err
}

// onPage applies an operation to one page of the messages that match filter. If nothing on a full
// page changes, it moves on to the next page, so that a caller that loops makes progress.
func onPage[Row any](
	ctx context.Context, filter DeadFilter,
	list func(context.Context, DeadFilter) ([]Row, error), number func(Row) int64, operation func(context.Context, ...int64) (Changed, error),
) (Changed, error) {
	if err := filter.prepare(); err != nil {
		return Changed{}, err
	}
	for {
		rows, err := list(ctx, filter)
		if err != nil {
			return Changed{}, err
		}
		seqs := make([]int64, len(rows))
		for i, row := range rows {
			seqs[i] = number(row)
		}
		changed, err := operation(ctx, seqs...)
		if err != nil || changed.Changed > 0 || len(rows) < filter.Limit {
			return changed, err
		}
		filter.After = seqs[len(seqs)-1]
	}
}

func deadNumber(row DeadRow) int64       { return row.Seq }
func waitingNumber(row WaitingRow) int64 { return row.Seq }
