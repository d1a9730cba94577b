package operator

import (
	"context"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// DeadRow describes a dead message.
// It converts to inboxstore.DeadRow, which describes the fields.
type DeadRow struct {
	Seq                    int64
	Consumer               string
	Envelope               outboxstore.Envelope
	Attempts               int
	LastError              string
	DiedAt                 time.Time
	Compensated, Succeeded bool
}

// Values for the payload argument of queryDead and queryWaiting.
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

// ErrNoRow means that no message in the requested state has the given row number.
var ErrNoRow = errors.New("inboxstore: message not found")

// ListDead returns one page of dead messages, without their payloads.
func (s *Operator) ListDead(ctx context.Context, filter Filter) ([]DeadRow, error) {
	return listDeadInGroup(ctx, filter, func(ctx context.Context, f Filter) ([]DeadRow, error) {
		return s.queryDead(ctx, f, withoutPayload)
	})
}

// ListDeadWithoutOutcomes is like [Operator.ListDead], but sets neither Compensated nor Succeeded, which saves a statement.
func (s *Operator) ListDeadWithoutOutcomes(ctx context.Context, filter Filter) ([]DeadRow, error) {
	return listDeadInGroup(ctx, filter, func(ctx context.Context, f Filter) ([]DeadRow, error) {
		return sqlrun.AllInNewTx(ctx, s.db, "list_dead", f.listArgs(withoutPayload), scanDead, uow.ReadOnly())
	})
}

// listDeadInGroup returns the page of list that matches filter.
func listDeadInGroup(ctx context.Context, filter Filter, list func(context.Context, Filter) ([]DeadRow, error)) ([]DeadRow, error) {
	// SQL cannot evaluate the pattern in filter.Group, so listInGroup matches the listed rows' errors against it. It
	// also validates the filter.
	rows, err := listInGroup(ctx, filter, list, func(row DeadRow) (int64, string) { return row.Seq, row.LastError })
	return rows, inboxtx.Wrap("list dead messages", err)
}

// ReadDead returns the dead message in row seq, or [ErrNoRow].
func (s *Operator) ReadDead(ctx context.Context, seq int64) (DeadRow, error) {
	// The list returns the first dead row from seq on, which is another row if seq is not dead.
	rows, err := s.queryDead(ctx, Filter{After: seq - 1, Limit: 1}, withPayload)
	if err != nil {
		return DeadRow{}, inboxtx.Wrap("read dead message", err)
	}
	if len(rows) == 0 || rows[0].Seq != seq {
		return DeadRow{}, ErrNoRow
	}

	return rows[0], nil
}

// queryDead returns one page of dead messages, with their payloads if payload is set. The caller must have set the
// filter's limit, usually with setDefaultsAndValidate. The filter's Group is not applied here; see listInGroup.
func (s *Operator) queryDead(ctx context.Context, f Filter, payload bool) (found []DeadRow, err error) {
	err = s.db.InReadTx(ctx, func(ctx context.Context) (err error) {
		var letters []storeapi.DeadLetter
		found, err = sqlrun.All(ctx, s.db, "list_dead", f.listArgs(payload), func(scan sqlrun.Scan) (DeadRow, error) {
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
func scanDead(scan sqlrun.Scan) (DeadRow, error) {
	row, _, err := scanDeadLetter(scan)
	return row, err
}

// scanDeadLetter is like scanDead, but also returns what the lookup of the row's outcome needs.
func scanDeadLetter(scan sqlrun.Scan) (row DeadRow, letter storeapi.DeadLetter, err error) {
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

	e.IdempotencyKey = inboxtx.Deref(key)
	e.OrderingKey = inboxtx.Deref(ordering)
	e.ContentType = inboxtx.Deref(ctype)
	e.Source = inboxtx.Deref(source)
	e.OccurredAt = occurred.UTC()
	row.DiedAt = died.UTC()

	// ReadEdited also uses this function, for the original of an edited message. That row's consumer column has a
	// suffix, and decoding the metadata needs the name without it. ParseOriginal leaves any other name unchanged.
	consumer, _, _, _ := rowformat.ParseOriginal(row.Consumer, row.LastError)
	e.Message = displayedMessage(consumer, id, payload, metadata)

	return row, storeapi.DeadLetter{Consumer: consumer, RowID: id, Metadata: metadata}, nil
}

// ReplayDead replays the rows, and then wakes their consumers' subscribers in all processes, also after a partial
// failure.
func (s *Operator) ReplayDead(ctx context.Context, seqs ...int64) (outboxstore.Changed, error) {
	changed, consumers, err := s.changeInPages(ctx, seqs, s.retries.Replay)
	s.listeners.WakeEverywhere(ctx, consumers...)
	return changed, err
}

// ReplayAllDead replays one page of the dead messages that match filter, without those that may repeat an effect.
func (s *Operator) ReplayAllDead(ctx context.Context, filter Filter) (outboxstore.Changed, error) {
	return replayPage(ctx, filter, s.ListDead, s.displacedAmong, s.ReplayDead)
}

// displacedAmong returns those of the rows seqs whose ID a different message has taken.
func (s *Operator) displacedAmong(ctx context.Context, seqs []int64) (map[int64]bool, error) {
	displaced, err := s.states.Displaced(uow.Detach(ctx), seqs)
	return displaced, inboxtx.Wrap("list dead messages", err)
}

// replayPage implements ReplayAllDead. It replays one page of the listed messages, without those that
// may repeat an effect. Those rows stay dead, so each call of a caller's loop skips the same ones again. Only the call
// that reaches the end of the list sets Skipped, so that the caller does not count them twice.
func replayPage(
	ctx context.Context,
	filter Filter,
	list func(context.Context, Filter) ([]DeadRow, error),
	displacedAmong func(context.Context, []int64) (map[int64]bool, error),
	replay func(context.Context, ...int64) (outboxstore.Changed, error),
) (outboxstore.Changed, error) {
	included := filter.includedRisks()
	skipped := 0
	atEnd := false

	// withoutSkipped fills one page, and reads further pages of the list to make up for the skipped rows.
	withoutSkipped := func(ctx context.Context, f Filter) (page []DeadRow, _ error) {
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

// DiscardDead deletes those of the rows that are still dead. It wakes no subscriber, because dead messages block no
// others.
func (s *Operator) DiscardDead(ctx context.Context, seqs ...int64) (outboxstore.Changed, error) {
	changed, _, err := s.changeInPages(ctx, seqs, s.retries.Discard)
	return changed, err
}

// DiscardAllDead deletes one page of the dead messages that match filter.
func (s *Operator) DiscardAllDead(ctx context.Context, filter Filter) (outboxstore.Changed, error) {
	return changeMatchingPage(ctx, filter, s.ListDead, deadSeq, s.DiscardDead)
}

// displayedMessage returns the message of a row for display to operators. Its UUID is set to the row's
// message ID, which operators search by. A payload that was not loaded stays nil.
func displayedMessage(queue, id string, payload []byte, metadata string) *message.Message {
	msg, _ := rowformat.Parse(queue, id, payload, metadata) // the origin is not displayed
	msg.UUID = id
	if payload == nil {
		msg.Payload = nil
	}
	return msg
}
