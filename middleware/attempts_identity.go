package middleware

import (
	"context"
	"errors"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
)

// This file finds the identity under which [Attempts] stores a message; see package identity.

// errDropped is the error of a message that a middleware acks after it has passed the message in a
// probe or a failed run. The middleware may have mistaken that run for a success, so the ack could lose the
// message. It may also be a filter, so the message is dead without a retry or the dead hook.
var errDropped = errors.New("a middleware acked the message without calling the handler, although it passed the message on earlier; " +
	"if the middleware deduplicates, remove it and replay the message; if it is a filter, discard the message")

// isProbe reports whether msg belongs to a probe. A library middleware among the application's
// middlewares must not record it as processed.
func isProbe(msg *message.Message) bool {
	return delivery.ProbeIn(msg.Context()) != nil && delivery.Of(msg) != nil
}

// probe implements [identity.Probe].
func (t *turn) probe() *delivery.Delivery { return t.probeIn(t.ctx) }

func (t *turn) probeIn(ctx context.Context) *delivery.Delivery {
	if !t.canProbe {
		return nil
	}
	d := t.newProbe(ctx)
	_, _ = t.next(d.Message) // the probe has the result
	t.lastProbe = d.Probe
	t.observe(d)
	if _, reached := d.Confirmed(); reached || !d.Probe.Passed { // otherwise a filter has dropped the message
		t.record.Delivery.Probed.Store(true)
	}
	if !d.Probe.Passed {
		return nil
	}
	return d
}

func (t *turn) newProbe(ctx context.Context) *delivery.Delivery {
	cfg := t.cfg.InboxConfig
	return t.record.Delivery.NewProbe(ctx, t.entered, func(msg *message.Message) { keyOf(msg, cfg) })
}

// observe warns once per consumer if a middleware changes message IDs.
func (t *turn) observe(d *delivery.Delivery) {
	if t.ids.Observe(d) {
		key, _ := d.Confirmed()
		identity.LogIDChanged.Log(t.cfg.Logger, fields(key))
	}
}

// markDroppedDead marks a message as dead with errDropped.
func (t *turn) markDroppedDead() error {
	t.skipHook = true
	return t.bury(t.confirmed(), 1, false, errDropped, logDeadSwallowed)
}

// identified returns the record with which to store the message before its handler runs.
func (t *turn) identified() identity.Record {
	if !t.record.NeedsProbe(t.ctx, t.entered) {
		return t.record
	}
	return t.probedRecord()
}

func (t *turn) probedRecord() identity.Record {
	begun := t.begin() // a middleware can crash the process too
	if begun > 0 {
		defer t.adjust("take back", t.store.Uncount)
	}
	if begun > 1 {
		return t.record
	}
	return t.record.Probed(t.probe)
}

// confirmed returns the record with which to store the message after a failed run.
func (t *turn) confirmed() identity.Record {
	return t.record.Confirmed(t.probeFailed).WithOrigin(t.ctx, t.entered)
}

// probeFailed is like probe, but also runs after an ack timeout. Cancel, Erase and Purge need the final IDs,
// and a middleware that splits the message reveals a part only after the previous part has succeeded.
func (t *turn) probeFailed() *delivery.Delivery {
	if identity.ChangedID(t.record.Delivery) && identity.LogIDChanged.Rejected(t.cfg.Logger) {
		return nil // Config.Strict has failed the delivery, so the middlewares must not act on a success
	}
	if !t.record.Delivery.MissedAckDeadline() {
		return t.probe()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.ctx), countTimeout)
	defer cancel()
	return t.probeIn(ctx)
}

// storeContext returns the context for recording a failure. It is not canceled with the delivery's
// context.
func (t *turn) storeContext(r identity.Record) (context.Context, context.CancelFunc) {
	r.Details.Tenant = r.Key.Tenant
	return context.WithTimeout(delivery.WithDetails(context.WithoutCancel(t.ctx), r.Details), countTimeout)
}

// storePaused stores the message of a paused consumer in the retry queue. It returns nil if the
// delivery can be acked.
func (t *turn) storePaused() error {
	if !t.canQueue() {
		return delivery.ErrPaused
	}
	if t.rescue() {
		return nil
	}
	r := t.identified()
	ctx, firsts := inbox.WithFirsts(t.ctx)
	seen := t.seen(ctx, plain(r.Message())) // another message can still die and free the idempotency key
	if seen && t.lastProbe == nil {         // a wrong identity would lose the message
		r = t.probedRecord()
		seen = t.seen(ctx, plain(r.Message()))
	}
	switch {
	case seen && (t.lastProbe == nil || !t.lastProbe.Passed): // a middleware may still change the ID
		return delivery.ErrPaused
	case seen:
		skip(t.msg, t.metrics, r.Message(), firsts, t.cfg.Logger)
		return nil
	}
	if kept, _ := t.forceQueue(r); !kept {
		return delivery.ErrPaused
	}
	return nil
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
	return t.lookUp(ctx, key)
}

func (t *turn) lookUp(ctx context.Context, key inbox.Key) bool {
	if t.seer != nil {
		if found, err := t.seer.Seen(ctx, key); found && err == nil {
			return true
		}
	}
	if formerly := t.record.Delivery.SeenFormerly; formerly != nil {
		found, err := formerly(ctx, key)
		return found && err == nil
	}
	return false
}
