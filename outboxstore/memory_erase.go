package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// Erase removes the data of the selected messages. See [Store.Erase].
func (m *Memory) Erase(ctx context.Context, e inbox.Erasure) (result inbox.EraseResult, err error) {
	if err := cmp.Or(errors.Join(e.Validate(), m.Validate()), ctx.Err()); err != nil {
		return result, err
	}
	err = m.unlocked(ctx, func() (*memoryLock, error) {
		for _, row := range m.rows {
			r := erasable{
				topic: row.envelope.Topic, id: row.envelope.Message.UUID, tenant: row.envelope.Tenant,
				state: string(row.state), original: row.original, mark: row.mark,
			}
			switch {
			case row.staged != nil || !r.selectedBy(e):
				continue
			case e.DryRun:
			case row.lock != nil:
				return row.lock, nil
			default:
				row.erase()
			}
			countErased(&result, r)
		}
		return nil, nil
	})
	if result.Canceled > 0 && !e.DryRun {
		m.wake.signal()
	}
	if err != nil {
		return result, fmt.Errorf("outboxstore: erase: %w", err)
	}
	return result, nil
}

func (r *memoryRow) erase() {
	e := &r.envelope
	e.Message, e.ContentType, e.Source, e.OrderingKey = message.NewMessage(e.Message.UUID, nil), "", "", ""
	editor, _, _ := strings.Cut(r.lastError, "\n")
	r.erased, r.errorErased, r.lastError = true, r.lastError != "", ""
	if r.original {
		r.lastError = rowformat.EditorLine(editor)
	}
	if r.state != Forwarded {
		r.finish(Forwarded, time.Now())
		r.canceled = true
	}
}
