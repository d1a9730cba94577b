package middleware

import (
	"context"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

// storePaused stores the message of a paused consumer in the retry queue. It returns nil if the
// delivery can be acked.
func (t *turn) storePaused(next message.HandlerFunc) error {
	if !t.canQueue() {
		return delivery.ErrPaused
	}
	if t.seen(t.ctx, inbox.Key{Consumer: t.record.key.Consumer, MessageID: t.record.key.MessageID}) {
		if t.probe(next) {
			return nil
		}
		if t.record = t.record.confirmed(); t.record.innerID == "" {
			return delivery.ErrPaused // the store would drop the message under its delivered ID
		}
	} else if t.ids.ever(t.record.key.Consumer) {
		t.record.innerID = t.record.contentDigest() // another message may use the delivered ID
	}
	if kept, _ := t.forceQueue(); !kept {
		return delivery.ErrPaused
	}
	return nil
}

// probe runs the application's middlewares without the handler, and reports whether the message is
// a duplicate. The delivered ID cannot decide that, because a middleware may change it.
func (t *turn) probe(next message.HandlerFunc) (duplicate bool) {
	var fresh atomic.Bool // a middleware can pass on several messages concurrently
	check := message.HandlerFunc(func(msg *message.Message) ([]*message.Message, error) {
		key := keyOf(msg, t.cfg.InboxConfig)
		ctx, firsts := inbox.WithFirsts(t.ctx)
		if key.Validate() != nil || !t.seen(ctx, key) {
			fresh.Store(true)
			return nil, delivery.ErrPaused
		}
		skip(msg, t.metrics, key, firsts, t.cfg.Logger)
		return nil, nil
	})
	t.record.delivery.Pause.Probe.Store(&check)
	defer t.record.delivery.Pause.Probe.Store(nil)
	produced, err := next(t.msg)
	t.entered.Restore(t.msg)
	t.msg.SetContext(t.ctx)
	t.detectChangedID()
	return err == nil && len(produced) == 0 && !fresh.Load()
}

// seen reports whether key is known to be processed or accepted, under the consumer's current or
// former name.
func (t *turn) seen(ctx context.Context, key inbox.Key) bool {
	select {
	case t.rescues <- struct{}{}: // all prefetched messages get here at the same time
		defer func() { <-t.rescues }()
	case <-ctx.Done():
		return false
	}
	if t.seer != nil {
		if found, err := t.seer.Seen(ctx, key); found && err == nil {
			return true
		}
	}
	if formerly := t.record.delivery.SeenFormerly; formerly != nil {
		found, err := formerly(ctx, key)
		return found && err == nil
	}
	return false
}
