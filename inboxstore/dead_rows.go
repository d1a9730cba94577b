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

// DeadRow is a dead message as an operator sees it.
type DeadRow struct {
	// Seq is the row's number. A message that is replayed gets a new one.
	Seq      int64
	Consumer string
	// Envelope is the message, with the topic that it came from.
	Envelope outboxstore.Envelope
	// Attempts is how many deliveries failed before it died.
	Attempts int
	// LastError is why it died, and DiedAt when, by the database's clock.
	LastError string
	DiedAt    time.Time
}

// DeadFilter selects dead messages: those that fit everything that is set. The zero value selects all.
type DeadFilter struct {
	Consumer, Topic string
	// Error is a part of the last error's text.
	Error string
	// Group is what the errors of a group have in common, as inbox.FailureGroup has it.
	Group string
	// Age is how long ago the message died. By the database's clock.
	Age time.Duration
	// After is the number after which rows are listed: that of the last row of the page before.
	After int64
	// Limit is the size of a page, at most [MaxPage]. Default: 100.
	Limit int
}

// MaxPage is the greatest number of rows that are listed, replayed or discarded at a time.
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

// Changed says how many rows an operation was asked to change, and how many it changed.
type Changed = outboxstore.Changed

// ErrNoRow is returned by ReadDead when there is no dead message of that number: there never was one,
// it was replayed, handled or deleted.
var ErrNoRow = errors.New("inboxstore: there is no such dead message")

// ListDead gives one page of dead messages in order of their numbers, without their payloads: ReadDead
// has those. A message that was delivered again and handled after it had died is not among them.
func (s *Store) ListDead(ctx context.Context, filter DeadFilter) ([]DeadRow, error) {
	rows, err := inGroup(ctx, filter, func(ctx context.Context, f DeadFilter) ([]DeadRow, error) { return s.listDead(ctx, f, false) },
		func(row DeadRow) (int64, string) { return row.Seq, row.LastError })
	if err != nil {
		return nil, fmt.Errorf("inboxstore: list: %w", err)
	}
	return rows, nil
}

// ReadDead gives one dead message with its payload, or [ErrNoRow].
func (s *Store) ReadDead(ctx context.Context, seq int64) (DeadRow, error) {
	rows, err := s.listDead(ctx, DeadFilter{After: seq - 1, Limit: 1}, true)
	switch {
	case err != nil:
		return DeadRow{}, fmt.Errorf("inboxstore: read: %w", err)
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

// ReplayDead requeues dead messages in the order of their numbers, each last in its ordering key and with a new retry budget.
// The inbox delivers them as it delivers retries. A message that is no longer dead, or is a known duplicate, is not changed.
func (s *Store) ReplayDead(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, consumers, err := s.operateDead(ctx, seqs, s.replay)
	for _, consumer := range consumers {
		wakeConsumer(s, consumer)
	}
	return changed, err
}

// ReplayAllDead replays one page of the dead messages that a filter selects: the first one of which
// anything can be replayed. Call it until it was asked for less than the filter's limit, with the
// filter's Age set if messages may die again meanwhile.
func (s *Store) ReplayAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return onPage(ctx, filter, s.ListDead, deadNumber, s.ReplayDead)
}

// DiscardDead deletes dead messages. One that is not dead any more is left alone and not counted as
// changed.
func (s *Store) DiscardDead(ctx context.Context, seqs ...int64) (Changed, error) {
	changed, _, err := s.operateDead(ctx, seqs, func(ctx context.Context, page []int64) ([]string, error) {
		return s.consumers(ctx, "discard_dead", seqList(page...))
	})
	return changed, err
}

// DiscardAllDead discards one page of the dead messages that a filter selects; see
// [Store.ReplayAllDead].
func (s *Store) DiscardAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	return onPage(ctx, filter, s.ListDead, deadNumber, s.DiscardDead)
}

// deadOperation changes dead rows, given by their numbers, and returns the consumer of
// each that it did change.
type deadOperation func(ctx context.Context, seqs []int64) (consumers []string, err error)

// operateDead runs an operation on dead rows, a page of them a transaction, and returns the consumers that
// had one.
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
			return total, consumers, fmt.Errorf("inboxstore: dead messages: %w", err)
		}
	}
	slices.Sort(consumers)
	return total, slices.Compact(consumers), nil
}

// operatePage gives the consumer of each row that was changed. When a delivery is handling one of the
// messages for longer than the lock wait, that one alone is left as it is: the others go one by one.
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

// consumers runs a statement that returns consumers.
func (s *Store) consumers(ctx context.Context, name string, args ...any) (consumers []string, err error) {
	err = s.each(ctx, name, args, func(scan func(...any) error) error {
		var consumer string
		err := scan(&consumer)
		consumers = append(consumers, consumer)
		return err
	})
	return consumers, err
}

// onPage applies an operation to a page of the messages that a filter selects. A page of which nothing could be changed is passed
// over: the caller would get it for ever.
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
