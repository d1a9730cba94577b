package console

import (
	"cmp"
	"context"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// box is the inbox or the outbox. The embedded type selects and changes its messages. The other fields serve the
// queries that only the console has, such as those of the overview. A message's number is its seq column.
type box struct {
	*operator.Box

	name       string // inbox or outbox
	unitOfWork *uow.UnitOfWork
	statements *sqlrun.Runner

	throttles throttlesCache // used only for the inbox
}

// newBox returns the box with the given name, "inbox" or "outbox".
func newBox(name string, messages *operator.Box, work *uow.UnitOfWork) (*box, error) {
	db := sqlrun.New(work, "console.sql")
	if err := db.Err(); err != nil {
		return nil, fmt.Errorf("console: %w", err)
	}

	return &box{
		Box:        messages,
		name:       name,
		unitOfWork: work,
		statements: db,
		throttles:  throttlesCache{statements: sqlrun.New(work, "throttle_operator.sql")},
	}, nil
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

	err = d.mark(ctx, b.MarkRisks)
	return d, err
}

// mark is like markRows, for the message d.
func (d *messageDetail) mark(ctx context.Context, mark func(context.Context, []operator.Row) error) error {
	rows := []operator.Row{d.Row}
	err := mark(ctx, rows)
	d.Row = rows[0]
	return err
}

// readDetail is like readMessage, but omits the marks of [operator.Box.MarkRisks].
func (b *box) readDetail(ctx context.Context, seq int64, payload bool) (messageDetail, error) {
	m, err := b.Read(ctx, seq, payload)
	if err != nil {
		return messageDetail{}, err
	}

	d := messageDetail{Row: m.Row, Details: m.Details}
	if d.Queue != "" { // an inbox message
		d.Metadata = metadataWithoutInternalEntry(d)
	}

	return d, nil
}

var errMessageNotFound = operator.ErrNotFound
