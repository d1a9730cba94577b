package outboxstore

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// Erase removes the data of the selected messages. See [Store.Erase]. With FinishedOnly, it returns
// [errors.ErrUnsupported].
func (m *Memory) Erase(ctx context.Context, e inbox.Erasure) (result inbox.EraseResult, err error) {
	if err := errors.Join(e.Validate(), m.Validate()); err != nil {
		return result, err
	}
	if e.FinishedOnly {
		return result, fmt.Errorf("outboxstore: Erasure.FinishedOnly: %w by Memory; use a Store", errors.ErrUnsupported)
	}
	if err := ctx.Err(); err != nil {
		return result, err
	}

	// After a wait for a lock, the loop starts again. Rows that it has erased are no longer selected.
	err = m.retryWhileLocked(ctx, func() (*memoryLock, error) {
		for _, row := range m.rows {
			before := erasableRow{
				topic:          row.envelope.Topic,
				id:             row.envelope.Message.UUID,
				tenant:         row.envelope.Tenant,
				state:          string(row.storedState()),
				isEditOriginal: row.isEditOriginal,
				erased:         row.erased,
			}

			// Skip a row that an open transaction has inserted or is completing.
			if row.openTx != nil || !before.selectedBy(e) {
				continue
			}

			if !e.DryRun {
				// Another call has an uncommitted Cancel or Reschedule of the row. Wait for it, as a database would.
				if row.amendmentLock != nil {
					return row.amendmentLock, nil
				}
				row.erase()
			}
			countErased(&result, before) // the earlier state shows whether the erasure cancels the message
		}

		return nil, nil
	})

	// Canceled rows may have unblocked ordering keys, even if the erasure then failed.
	if result.Canceled > 0 && !e.DryRun {
		m.wake.signal()
	}
	if err != nil {
		return result, fmt.Errorf("outboxstore: erase: %w", err)
	}

	return result, nil
}

// erase removes the row's data, and cancels the message unless it is published. The row retains its topic, message ID,
// tenant and idempotency key, so that a duplicate is still recognized.
func (r *memoryRow) erase() {
	e := &r.envelope
	e.Message = message.NewMessage(e.Message.UUID, nil)
	e.ContentType = ""
	e.Source = ""
	e.OrderingKey = ""

	// The error text can contain personal data, so it is cleared, but two facts in it must remain. errorErased records
	// that the message was passed to a publisher, so that Cancel does not claim to be in time. The saved original of
	// an edited message keeps the editor's name, which is the first line of its error text.
	editor, _, _ := strings.Cut(r.lastError, "\n")
	r.erased = true
	r.errorErased = r.lastError != ""
	r.lastError = ""
	if r.isEditOriginal {
		r.lastError = rowformat.EditorLine(editor)
	}

	// A message without its payload must not be published.
	if r.state != Forwarded {
		r.finish(Forwarded, time.Now())
		r.canceled = true
	}
}
