package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/search"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A box is the inbox or the outbox. Their statements in console.sql differ in the prefix of the name, as in
// inbox_row and outbox_row, but have the same arguments and columns. The rest of the package therefore reads both
// through one type. Changes go through the stores instead. A message's number is its seq column.

// box reads the rows of either the inbox or the outbox.
type box struct {
	name       string // inbox or outbox
	unitOfWork *uow.UnitOfWork
	statements *sqlrun.Runner

	stateReader   *msgstate.Reader // finds the blocked and paused messages
	contentReader *search.Reader   // reads payloads and metadata for a search

	throttles throttlesCache // used only for the inbox
}

// newBox returns the box with the given name, "inbox" or "outbox".
func newBox(name string, work *uow.UnitOfWork) (*box, error) {
	db := sqlrun.New(work, "console.sql")
	if err := db.Err(); err != nil {
		return nil, fmt.Errorf("console: %w", err)
	}

	return &box{
		name:          name,
		unitOfWork:    work,
		statements:    db,
		contentReader: search.NewReader(work, storage.Box(name)),
		stateReader:   msgstate.NewReader(work, storage.Box(name)),
		throttles:     throttlesCache{statements: sqlrun.New(work, "throttle_operator.sql")},
	}, nil
}

// queryEach runs the named query of console.sql, and calls the function each for every row. It chooses the way with the
// fewest round trips.
//
// If ctx carries the transaction of [console.inSharedTransaction], the query joins it. If the dialect disables table
// scans through planner settings, which require a transaction, queryEach begins a read-only one. Otherwise it queries
// without a transaction, and begins one only if the driver does not support that or the error is retryable.
//
// The query is never repeated once a row has arrived, because the caller would get that row twice.
func (b *box) queryEach(ctx context.Context, name string, args []any, each func(scan func(...any) error) error) error {
	if b.statements.HasSharedReadTx(ctx) {
		return b.statements.Each(ctx, name, args, each)
	}

	// The request's context may carry a transaction of the application, which the console's queries must not
	// join.
	ctx = uow.Detach(ctx)

	receivedRow := false
	receiveRow := func(scan sqlrun.Scan) error {
		receivedRow = true
		return each(scan)
	}

	// After a retryable error, the unit of work calls attempt once more. If rows have already arrived, that call skips
	// the query, and returns the error of the first call.
	var queryErr error
	attempt := func(ctx context.Context) error {
		if !receivedRow {
			queryErr = b.statements.Each(ctx, name, args, receiveRow)
		}
		return queryErr
	}
	inTransaction := func() error {
		return b.unitOfWork.Do(ctx, b.statements.WithoutScans(attempt), uow.ReadOnly(), uow.Retry(1))
	}
	if b.statements.HasPlannerSettings() {
		return inTransaction()
	}

	err := b.statements.EachWithoutTx(ctx, name, args, receiveRow)
	if receivedRow {
		return err
	}

	return b.statements.RetryInTx(sqlrun.IfRetryable, err, inTransaction)
}

// inSharedTransaction runs fn, which may read both boxes, so that its queries share one read-only transaction and set
// the planner settings only once; see [sqlrun.Runner.InSharedReadTx]. That method repeats fn without a transaction
// after some failures, so fn can run twice.
//
// It begins no transaction if the boxes have separate units of work. These may use the same pool of one connection,
// and a query of the second box would then wait for the connection that the transaction of the first box holds.
func (c *console) inSharedTransaction(ctx context.Context, fn func(context.Context) error) error {
	hasSeparateUnits := c.inbox != nil && c.outbox != nil && c.inbox.unitOfWork != c.outbox.unitOfWork
	if hasSeparateUnits {
		return fn(ctx)
	}
	return cmp.Or(c.inbox, c.outbox).statements.InSharedReadTx(ctx, fn)
}

// eachBox calls fn for the inbox and then the outbox, in as few shared transactions as possible.
func (c *console) eachBox(ctx context.Context, fn func(context.Context, *box) error) error {
	return c.inSharedTransaction(ctx, func(ctx context.Context) error {
		for _, b := range []*box{c.inbox, c.outbox} {
			if b == nil {
				continue
			}

			// If c.inSharedTransaction has begun a transaction, this call joins it. Otherwise each box gets a separate
			// one.
			err := b.statements.InSharedReadTx(ctx, func(ctx context.Context) error { return fn(ctx, b) })
			if err != nil {
				return err
			}
		}

		return nil
	})
}

// lastNumber returns the highest message number in the table, or 0 if the table is empty.
func (b *box) lastNumber(ctx context.Context) (seq int64, err error) {
	err = b.queryEach(ctx, b.name+"_last", nil, func(scan func(...any) error) error { return scan(&seq) })
	return seq, err
}

// queryList runs a list statement and returns the matching rows. If the statement reached its scan
// limit, end is the position of the last row that it scanned.
func (b *box) queryList(ctx context.Context, name string, args ...any) (found []row, end cursor, err error) {
	err = b.queryEach(ctx, name, args, func(scan func(...any) error) error {
		listed, err := msgrow.Scan(scan)
		if err != nil {
			return err
		}

		r := row{Row: listed}
		if r.State == "" { // not a message: the statement adds this row to report where it stopped
			end = r.cursor()
			return nil
		}

		// A failure record is a row in the table of failed deliveries. If an unclaimed stored message has one, the
		// statement returns stateWithFailureRecord instead of the stored state, "accepted". Restore the state, and set
		// the flag that lets the retrying list show the message only once.
		if r.State == stateWithFailureRecord {
			r.State = "accepted"
			r.hasFailureRecord = true
		}

		found = append(found, r)
		return nil
	})
	return found, end, err
}

// The values of the parameter payload of [box.readMessage].
const (
	withPayload    = true
	withoutPayload = false
)

// readMessage returns the message with the number seq, or errMessageNotFound. The payload is read only if the
// last argument is withPayload. The metadata of an inbox message is returned without the library's internal entry.
func (b *box) readMessage(ctx context.Context, seq int64, payload bool) (messageDetail, error) {
	d, err := b.readDetail(ctx, seq, payload)
	if err != nil {
		return d, err
	}

	d.displaced, err = b.isDisplaced(ctx, d.row)
	return d, err
}

// readDetail is like readMessage, but does not find out whether the message is displaced.
func (b *box) readDetail(ctx context.Context, seq int64, payload bool) (d messageDetail, err error) {
	found := false
	err = b.queryEach(ctx, b.name+"_row", []any{seq, payload}, func(scan func(...any) error) (err error) {
		d.Row, d.Details, err = msgrow.ScanDetails(scan)
		found = true
		return err
	})
	if err != nil {
		return d, err
	}
	if !found {
		return d, errMessageNotFound
	}

	if d.Queue != "" { // an inbox message
		d.Metadata = metadataWithoutInternalEntry(d)
	}

	return d, nil
}

// readRows returns the stored messages that have the numbers seqs. It skips numbers that do not exist.
func (b *box) readRows(ctx context.Context, seqs []int64) (found []row, err error) {
	for _, seq := range seqs {
		d, err := b.readMessage(ctx, seq, withoutPayload)
		if errors.Is(err, errMessageNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}

		found = append(found, d.row)
	}

	return found, nil
}

var errMessageNotFound = errors.New("message not found")
