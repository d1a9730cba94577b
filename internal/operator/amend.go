package operator

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// An operator identifies a message by its number, but the stores cancel and reschedule by consumer or topic and
// message ID. This file translates between the two.

// Reschedule changes the due time of message seq, if that is in time. It then returns the message as it was before,
// which may already have had that due time. Otherwise it returns the message in its current state.
func (b *Box) Reschedule(ctx context.Context, seq int64, due time.Time) (r Row, inTime bool, err error) {
	r, inTime, err = b.changeByID(ctx, seq, func(ctx context.Context, name, id string) (inbox.ChangeResult, error) {
		return b.store.Reschedule(ctx, name, id, due)
	})
	if err != nil {
		return r, false, err
	}
	if inTime {
		return r, true, nil
	}

	r, err = b.Status(ctx, seq)
	return r, false, err
}

// cancel cancels message seq, if that is in time. succeeded reports that it is too late because the message's handler
// has succeeded.
func (b *Box) cancel(ctx context.Context, seq int64) (counts outboxstore.Changed, succeeded bool, err error) {
	counts.Asked = 1

	r, changed, err := b.changeByID(ctx, seq, b.store.Cancel)
	if changed {
		counts.Changed = 1
	}
	return counts, r.Succeeded, err
}

// changeByID reads message seq, and calls change with its consumer or topic and its ID. It returns the row from before
// the change, with Succeeded from the change's result.
func (b *Box) changeByID(
	ctx context.Context, seq int64, change func(ctx context.Context, name, id string) (inbox.ChangeResult, error),
) (r Row, changed bool, err error) {
	rows, err := b.readRows(ctx, []int64{seq})
	if err != nil {
		return Row{}, false, err
	}
	r = rows[0]

	// A finished row can have the same ID as a pending message that the user did not select.
	if !Cancel.appliesTo(r) {
		return r, false, nil
	}

	result, err := change(ctx, r.ConsumerOrTopic(), r.MessageID)
	if err != nil {
		return r, false, err
	}

	r.Succeeded = result.Succeeded
	return r, result.InTime, nil
}
