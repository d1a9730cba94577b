package router

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/unwrap"
)

type deadReader interface {
	Find(context.Context, inbox.Lookup) ([]inbox.Finding, error)
	ReadDead(context.Context, int64) (inboxstore.DeadRow, error)
}

type waitingReader interface {
	ReadWaiting(context.Context, int64) (inboxstore.WaitingRow, error)
}

var _ delivery.FailedMessages = (*handler)(nil)

// OtherFailed implements [delivery.FailedMessages].
func (h *handler) OtherFailed(ctx context.Context, key inbox.Key, payload []byte) (seq int64, err error) {
	store, ok := unwrap.As[deadReader](h.router.cfg.Inbox)
	if !ok {
		return 0, nil
	}
	found, err := store.Find(ctx, inbox.Lookup{Consumer: key.Consumer, MessageID: key.MessageID})
	if errors.Is(err, errors.ErrUnsupported) || slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == inbox.StateEdited }) {
		return 0, nil
	}
	retries, hasRetries := store.(waitingReader)
	for _, f := range found {
		var row inboxstore.DeadRow
		switch {
		case f.State == inbox.StateDead:
			row, err = store.ReadDead(ctx, f.Seq)
		case f.State == inbox.StateWaiting && f.Attempts > 0 && hasRetries:
			var waiting inboxstore.WaitingRow
			waiting, err = retries.ReadWaiting(ctx, f.Seq)
			row.Envelope = waiting.Envelope
		default:
			continue
		}
		if errors.Is(err, inboxstore.ErrNoRow) { // the message has changed its state
			return 0, nil
		}
		if err != nil {
			return 0, err
		}
		same := bytes.Equal(row.Envelope.Message.Payload, payload)
		if key.IdempotencyKey != "" && f.IdempotencyKey != "" { // a middleware can still set the tenant
			same = key.IdempotencyKey == f.IdempotencyKey && (key.Tenant == "" || key.Tenant == f.Tenant)
		}
		if !same {
			return f.Seq, nil
		}
	}
	return 0, err
}
