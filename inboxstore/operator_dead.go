package inboxstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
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

// deadRow describes a dead message.
// It converts to inboxstore.DeadRow, which describes the fields.
type deadRow struct {
	Seq                    int64
	Consumer               string
	Envelope               outboxstore.Envelope
	Attempts               int
	LastError              string
	DiedAt                 time.Time
	Compensated, Succeeded bool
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

// deadFilter selects dead or retrying messages.
// It converts to inboxstore.DeadFilter, which describes the fields.
type deadFilter struct {
	Consumer, Topic    string
	Tenant             string
	Error              string
	Group              string
	Age                time.Duration
	After              int64
	Limit              int
	IncludeCompensated bool
	IncludeSucceeded   bool
}

// MaxPage is the maximum number of rows that are listed in one call, or changed in one
// transaction.
const MaxPage = outboxstore.MaxPage

// setDefaultsAndValidate sets the default limit, and returns all validation errors joined in one.
func (f *deadFilter) setDefaultsAndValidate() error {
	if f.Limit == 0 {
		f.Limit = 100
	}

	var errs []error
	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("inboxstore: DeadFilter."+format, args...))
	}

	texts := []struct{ field, value string }{
		{field: "Consumer", value: f.Consumer},
		{field: "Topic", value: f.Topic},
		{field: "Tenant", value: f.Tenant},
		{field: "Error", value: f.Error},
		{field: "Group", value: f.Group},
	}
	for _, text := range texts {
		if problem := inbox.TextFault(text.value, maxErrorLength); problem != "" {
			addError("%s %s", text.field, problem)
		}
	}

	if f.Age < 0 {
		addError("Age is %s; use at least 0", f.Age)
	}
	if f.Limit < 1 || f.Limit > outboxstore.MaxPage {
		addError("Limit is %d; use 1 to %d", f.Limit, outboxstore.MaxPage)
	}

	return errors.Join(errs...)
}

// listArgs returns the arguments of the statement list_dead.
func (f *deadFilter) listArgs(payload bool) []any {
	return []any{f.Consumer, f.Topic, f.Error, f.Age.Microseconds(), f.After, f.Limit, payload, f.Tenant}
}

// includedRisks returns the risks for which ReplayAllDead does not skip a message.
func (f *deadFilter) includedRisks() (included []msgstate.Risk) {
	if f.IncludeCompensated {
		included = append(included, msgstate.Compensated)
	}
	if f.IncludeSucceeded {
		included = append(included, msgstate.Succeeded)
	}
	return included
}

// rejectTenant returns an error if the filter has a tenant, for the methods that read failure counts.
func (f *deadFilter) rejectTenant() error {
	if f.Tenant == "" {
		return nil
	}
	return errors.New("inboxstore: DeadFilter.Tenant must be empty, because failure counts have no tenant; " +
		"use ListDead or ListWaiting for a tenant's messages")
}

// Values for the payload argument of listDead and listWaiting.
const (
	withPayload    = true
	withoutPayload = false
)

// Arguments with which callers in other files make the statements list_dead and list_retrying read a single row,
// without a filter.
const (
	anyConsumer = ""
	anyTopic    = ""
	anyTenant   = ""
	anyError    = ""
	anyAge      = 0
	oneRow      = 1
)

// Changed holds the number of rows that an operation was asked to change, and the number that it
// changed.
type Changed = outboxstore.Changed

// ErrNoRow is returned by [Store.ReadDead], [Store.ReadWaiting] and [Store.ReadEdited] if no
// message in the requested state has the given row number. The message may have been replayed,
// processed or deleted.
var ErrNoRow = errNoRow

// errNoRow means that no message in the requested state has the given row number.
var errNoRow = errors.New("inboxstore: message not found")

// ListDead returns one page of dead messages, ordered by row number. Payloads are omitted; use
// [Store.ReadDead] to get them. A dead message that was later redelivered and processed is not
// listed. One whose ID a different message has taken is listed.
func (s *Store) ListDead(ctx context.Context, filter DeadFilter) ([]DeadRow, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	rows, err := s.operator.listDeadPage(ctx, deadFilter(filter))
	return convertAll(rows, func(row deadRow) DeadRow { return DeadRow(row) }), err
}

// listDeadPage returns one page of dead messages, without their payloads.
func (s *sqlOperator) listDeadPage(ctx context.Context, filter deadFilter) ([]deadRow, error) {
	return listDeadInGroup(ctx, filter, func(ctx context.Context, f deadFilter) ([]deadRow, error) {
		return s.listDead(ctx, f, withoutPayload)
	})
}

// ListDeadWithoutOutcomes is like [Store.ListDead], but sets neither Compensated nor Succeeded, which saves a statement.
// The console's search uses it, because it needs those fields only for its matches.
func (s sqlProtocol) ListDeadWithoutOutcomes(ctx context.Context, filter DeadFilter) ([]DeadRow, error) {
	if err := s.Validate(); err != nil {
		return nil, err
	}

	rows, err := s.operator.listDeadWithoutOutcomes(ctx, deadFilter(filter))
	return convertAll(rows, func(row deadRow) DeadRow { return DeadRow(row) }), err
}

// listDeadWithoutOutcomes is like [sqlOperator.listDeadPage], but sets neither Compensated nor Succeeded, which saves a statement.
func (s *sqlOperator) listDeadWithoutOutcomes(ctx context.Context, filter deadFilter) ([]deadRow, error) {
	return listDeadInGroup(ctx, filter, func(ctx context.Context, f deadFilter) ([]deadRow, error) {
		return sqlrun.AllInNewTx(ctx, s.db, "list_dead", f.listArgs(withoutPayload), scanDead, uow.ReadOnly())
	})
}

// listDeadInGroup returns the page of list that matches filter.
func listDeadInGroup(ctx context.Context, filter deadFilter, list func(context.Context, deadFilter) ([]deadRow, error)) ([]deadRow, error) {
	// SQL cannot evaluate the pattern in filter.Group, so listInGroup matches the listed rows' errors against it. It
	// also validates the filter.
	rows, err := listInGroup(ctx, filter, list, func(row deadRow) (int64, string) { return row.Seq, row.LastError })
	return rows, wrap("list dead messages", err)
}

// ReadDead returns the dead message with row number seq, including its payload, or [ErrNoRow].
func (s *Store) ReadDead(ctx context.Context, seq int64) (DeadRow, error) {
	if err := s.Validate(); err != nil {
		return DeadRow{}, err
	}

	row, err := s.operator.readDead(ctx, seq)
	return DeadRow(row), err
}

// readDead returns the dead message in row seq, or [errNoRow].
func (s *sqlOperator) readDead(ctx context.Context, seq int64) (deadRow, error) {
	// The list returns the first dead row from seq on, which is another row if seq is not dead.
	rows, err := s.listDead(ctx, deadFilter{After: seq - 1, Limit: 1}, withPayload)
	if err != nil {
		return deadRow{}, wrap("read dead message", err)
	}
	if len(rows) == 0 || rows[0].Seq != seq {
		return deadRow{}, errNoRow
	}

	return rows[0], nil
}

// listDead returns one page of dead messages, with their payloads if payload is set. The caller must have set the
// filter's limit, usually with setDefaultsAndValidate. The filter's Group is not applied here; see listInGroup.
func (s *sqlOperator) listDead(ctx context.Context, f deadFilter, payload bool) (found []deadRow, err error) {
	err = s.db.InReadTx(ctx, func(ctx context.Context) (err error) {
		var letters []storeapi.DeadLetter
		found, err = sqlrun.All(ctx, s.db, "list_dead", f.listArgs(payload), func(scan sqlrun.Scan) (deadRow, error) {
			row, letter, err := scanDeadLetter(scan)
			letters = append(letters, letter)
			return row, err
		})
		if err != nil {
			return err
		}

		return s.setOutcomesOfRows(ctx, found, letters)
	})
	if err != nil {
		return nil, err
	}

	return found, nil
}

// scanDead reads a row with the columns of the statement list_dead.
func scanDead(scan sqlrun.Scan) (deadRow, error) {
	row, _, err := scanDeadLetter(scan)
	return row, err
}

// scanDeadLetter is like scanDead, but also returns what the lookup of the row's outcome needs.
func scanDeadLetter(scan sqlrun.Scan) (row deadRow, letter storeapi.DeadLetter, err error) {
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
		return row, letter, err
	}

	e.IdempotencyKey = deref(key)
	e.OrderingKey = deref(ordering)
	e.ContentType = deref(ctype)
	e.Source = deref(source)
	e.OccurredAt = occurred.UTC()
	row.DiedAt = died.UTC()

	// ReadEdited also uses this function, for the original of an edited message. That row's consumer column has a
	// suffix, and decoding the metadata needs the name without it. ParseOriginal leaves any other name unchanged.
	consumer, _, _, _ := rowformat.ParseOriginal(row.Consumer, row.LastError)
	e.Message = displayedMessage(consumer, id, payload, metadata)

	return row, storeapi.DeadLetter{Consumer: consumer, RowID: id, Metadata: metadata}, nil
}

// ReplayDead makes dead messages pending again, in order of row number, and the inbox then delivers
// them. Each message gets a full set of attempts and is placed last among the messages with its
// ordering key. A message that is no longer dead, or is a known duplicate, is not changed. If a
// different message has taken its ID, it runs under a "reused-" ID.
func (s *Store) ReplayDead(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.replayDead(ctx, seqs...)
}

// replayDead replays the rows, and then wakes their consumers' subscribers in all processes, also after a partial
// failure.
func (s *sqlOperator) replayDead(ctx context.Context, seqs ...int64) (outboxstore.Changed, error) {
	changed, consumers, err := s.changeInPages(ctx, seqs, s.retries.replay)
	s.listeners.wakeEverywhere(ctx, consumers...)
	return changed, err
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

	return s.operator.replayAllDead(ctx, deadFilter(filter))
}

// replayAllDead replays one page of the dead messages that match filter, without those that may repeat an effect.
func (s *sqlOperator) replayAllDead(ctx context.Context, filter deadFilter) (outboxstore.Changed, error) {
	return replayPage(ctx, filter, s.listDeadPage, s.displacedAmong, s.replayDead)
}

// displacedAmong returns those of the rows seqs whose ID a different message has taken.
func (s *sqlOperator) displacedAmong(ctx context.Context, seqs []int64) (map[int64]bool, error) {
	displaced, err := s.states.Displaced(uow.Detach(ctx), seqs)
	return displaced, wrap("list dead messages", err)
}

// replayPage implements ReplayAllDead. It replays one page of the listed messages, without those that
// may repeat an effect. Those rows stay dead, so each call of a caller's loop skips the same ones again. Only the call
// that reaches the end of the list sets Skipped, so that the caller does not count them twice.
func replayPage(
	ctx context.Context,
	filter deadFilter,
	list func(context.Context, deadFilter) ([]deadRow, error),
	displacedAmong func(context.Context, []int64) (map[int64]bool, error),
	replay func(context.Context, ...int64) (outboxstore.Changed, error),
) (outboxstore.Changed, error) {
	included := filter.includedRisks()
	skipped := 0
	atEnd := false

	// withoutSkipped fills one page, and reads further pages of the list to make up for the skipped rows.
	withoutSkipped := func(ctx context.Context, f deadFilter) (page []deadRow, _ error) {
		size := f.Limit
		for {
			rows, err := list(ctx, f)
			if err != nil {
				return nil, err
			}

			displaced, err := displacedAmong(ctx, seqsOf(rows, deadSeq))
			if err != nil {
				return nil, err
			}

			for _, row := range rows {
				f.After = row.Seq
				letter := msgstate.DeadLetter{
					MessageID:   row.Envelope.Message.UUID,
					Displaced:   displaced[row.Seq],
					Compensated: row.Compensated,
					Succeeded:   row.Succeeded,
				}
				if len(msgstate.ReasonsToSkip(letter.Risks(), included)) > 0 {
					skipped++
					continue
				}

				page = append(page, row)
				if len(page) == size {
					return page, nil
				}
			}

			atEnd = len(rows) < f.Limit
			if atEnd {
				return page, nil
			}

			// The page is not full yet. Read the largest pages from here on, in case many more rows are skipped.
			f.Limit = outboxstore.MaxPage
		}
	}

	changed, err := changeMatchingPage(ctx, filter, withoutSkipped, deadSeq, replay)
	if atEnd {
		changed.Skipped = skipped
	}

	return changed, err
}

// DiscardDead deletes dead messages. A message that is no longer dead is skipped and does not count
// as changed.
func (s *Store) DiscardDead(ctx context.Context, seqs ...int64) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}
	return s.operator.discardDead(ctx, seqs...)
}

// discardDead deletes those of the rows that are still dead. It wakes no subscriber, because dead messages block no
// others.
func (s *sqlOperator) discardDead(ctx context.Context, seqs ...int64) (outboxstore.Changed, error) {
	changed, _, err := s.changeInPages(ctx, seqs, s.retries.discard)
	return changed, err
}

// DiscardAllDead deletes one page of the dead messages that match filter, including those that a
// bulk replay skips. See [Store.ReplayAllDead] for paging.
func (s *Store) DiscardAllDead(ctx context.Context, filter DeadFilter) (Changed, error) {
	if err := s.Validate(); err != nil {
		return Changed{}, err
	}

	return s.operator.discardAllDead(ctx, deadFilter(filter))
}

// discardAllDead deletes one page of the dead messages that match filter.
func (s *sqlOperator) discardAllDead(ctx context.Context, filter deadFilter) (outboxstore.Changed, error) {
	return changeMatchingPage(ctx, filter, s.listDeadPage, deadSeq, s.discardDead)
}

// pageOperation changes the rows with the given numbers. It returns the consumer of each row that
// it changed.
type pageOperation func(ctx context.Context, seqs []int64) (consumers []string, err error)

// changeInPages runs an operation on the given rows, in transactions of at most MaxPage rows, and in the order of their
// numbers. It returns the names that operation has returned for the changed rows, which are consumers or queues. After
// an error, the results cover the transactions that have committed, and a name can be listed more than once.
func (s *sqlOperator) changeInPages(
	ctx context.Context,
	seqs []int64,
	operation pageOperation,
) (total outboxstore.Changed, consumers []string, err error) {
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))
	total.Asked = len(seqs)

	for page := range slices.Chunk(seqs, outboxstore.MaxPage) {
		changed, err := s.changePage(ctx, page, operation)
		total.Changed += len(changed)
		consumers = append(consumers, changed...)
		if err != nil {
			return total, consumers, wrap("change stored messages", err)
		}
	}

	slices.Sort(consumers)
	return total, slices.Compact(consumers), nil
}

// changePage runs an operation in one separate transaction, and returns the consumer of each changed row.
//
// One locked row makes the whole transaction time out and roll back. changePage then divides the page and repeats
// the operation for each part, so that the other rows are still changed. A single row that times out is skipped
// without an error.
func (s *sqlOperator) changePage(
	ctx context.Context,
	page []int64,
	operation pageOperation,
) (changed []string, err error) {
	err = s.db.InNewTx(ctx, func(ctx context.Context) (err error) {
		changed, err = operation(ctx, page)
		return err
	})
	if err == nil {
		return changed, nil
	}
	if s.db.Work().Class(err) != dialect.LockTimeout {
		return nil, err
	}
	if len(page) == 1 {
		return nil, nil
	}

	changed = nil // the rollback has undone these changes
	for _, part := range dividePage(page) {
		more, err := s.changePage(ctx, part, operation)
		if err != nil {
			return changed, err
		}
		changed = append(changed, more...)
	}

	return changed, nil
}

// dividePage splits a page that has a locked row into up to 32 parts. Halves would take fewer statements,
// but each division waits for another lock timeout.
func dividePage(page []int64) [][]int64 {
	const maxParts = 32

	partSize := (len(page) + maxParts - 1) / maxParts
	return slices.Collect(slices.Chunk(page, partSize))
}

// changeMatchingPage applies an operation to one page of the messages that match filter.
//
// Rows that the operation cannot change stay in the list. If they filled a page, a caller that loops would get that
// page every time. changeMatchingPage therefore moves on to the next page until a row changes or the list ends.
func changeMatchingPage[Row any](
	ctx context.Context,
	filter deadFilter,
	list func(context.Context, deadFilter) ([]Row, error),
	seqOf func(Row) int64,
	operation func(context.Context, ...int64) (outboxstore.Changed, error),
) (outboxstore.Changed, error) {
	if err := filter.setDefaultsAndValidate(); err != nil {
		return outboxstore.Changed{}, err
	}

	for {
		rows, err := list(ctx, filter)
		if err != nil {
			return outboxstore.Changed{}, err
		}

		seqs := seqsOf(rows, seqOf)
		changed, err := operation(ctx, seqs...)
		if err != nil {
			return changed, err
		}
		if changed.Changed > 0 || len(rows) < filter.Limit {
			return changed, nil
		}

		filter.After = seqs[len(seqs)-1]
	}
}

// seqsOf returns the row numbers of rows.
func seqsOf[Row any](rows []Row, seqOf func(Row) int64) []int64 {
	seqs := make([]int64, len(rows))
	for i, row := range rows {
		seqs[i] = seqOf(row)
	}
	return seqs
}

func deadSeq(row deadRow) int64       { return row.Seq }
func waitingSeq(row waitingRow) int64 { return row.Seq }
