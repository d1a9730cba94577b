package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file finds the identity under which [Attempts] stores a message; see package identity.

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

// runSighted calls next, and records the delivery's payload and outcome.
func (t *turn) runSighted(next message.HandlerFunc) (identity.Sighting, []*message.Message, error) {
	d := t.record.Delivery
	s := t.payloads.Arrive(d)
	var failed identity.Copy
	produced, err := func() (_ []*message.Message, err error) {
		defer t.payloads.Leave(s, d)
		if failed, err = t.readFailed(s); err != nil {
			return nil, err
		}
		if failed.Message != nil {
			next = t.superseding(failed, next)
		}
		return next(t.msg)
	}()
	if failed.Message != nil && identity.Supersedes(d, failed) && t.mayHaveCommitted(s) {
		t.moveAfterCommit(t.record.Superseded(failed), mayBeProcessed(logIDReused.Err(t.cfg.Logger, fields(d.Entry().Key))))
	}
	if s.Contested && d.Stored == nil && identity.HandledAsDelivered(d) {
		t.warnOfReuse()
	}
	return s, produced, err
}

// readFailed returns the failed message with this delivery's ID, if Config.Strict may have to keep it. It
// runs before the handler, because the store hides that message once the ID is processed.
func (t *turn) readFailed(s identity.Sighting) (failed identity.Copy, err error) {
	d, suspect := t.record.Delivery, s.Contested
	if d.Stored != nil { // only a separate row can have another payload
		suspect = d.Stored.DeliveredID != ""
	}
	if suspect && t.keepsPayloads && t.readCopy != nil && identity.ValidID(d.Entry().Key.MessageID) {
		err = t.untilAvailable(func() (err error) {
			failed, err = t.readCopy(uow.Detach(t.ctx), d.Entry().Key)
			return err
		})
	}
	return failed, err
}

// superseding wraps next, and stores a failed message as checkReuse does if another payload takes its ID.
// The message moves in the handler's transaction, because a crash after the commit would hide it. It moves
// after the handler, which could otherwise wait for the move's locks.
func (t *turn) superseding(failed identity.Copy, next message.HandlerFunc) message.HandlerFunc {
	d, r := t.record.Delivery, t.record.Superseded(failed)
	cause := logIDReused.Err(t.cfg.Logger, fields(d.Entry().Key))
	if failed.Edited && d.Stored == nil { // the payloads may have been equal
		cause = mayBeProcessed(cause)
	}
	var moved atomic.Bool
	move := func(ctx context.Context, key inbox.Key) error {
		if t.moveCopy == nil || key.Consumer != r.Key.Consumer || !identity.Supersedes(d, failed) {
			return nil
		}
		details := r.ForDeadHook().Details
		details.Tenant = r.Key.Tenant
		err := t.moveCopy(ctx, r.Dead(cause, 1), details)
		if moved.Store(err == nil); err == nil || mayCommitDespite(err) {
			return nil
		}
		return fmt.Errorf("store the superseded message: %w", err)
	}
	return func(msg *message.Message) ([]*message.Message, error) {
		defer d.BeforeCommit.Store(d.BeforeCommit.Swap(&move))
		produced, err := next(msg)
		switch handled := identity.HandledAsDelivered(d); {
		case !identity.Supersedes(d, failed):
		case handled && moved.Load():
			t.warnOfReuse()
			t.reportDead(r, 1, cause, deadReusedLine())
		case handled:
			t.moveAfterCommit(r, cause)
		}
		return produced, err
	}
}

// mayCommitDespite reports whether a delivery succeeds although the move of a superseded message has returned err.
func mayCommitDespite(err error) bool {
	const noActiveTransaction = "25P01"
	var state interface{ SQLState() string }
	if errors.Is(err, uow.ErrEnded) || errors.As(err, &state) && state.SQLState() == noActiveTransaction {
		return true // the handler has ended the transaction
	}
	// The message has left its row, or its payload is already stored or processed under the new ID.
	needless := errors.Is(err, inbox.ErrInFlight) || errors.Is(err, delivery.ErrIDTaken) || errors.Is(err, delivery.ErrDuplicate)
	return needless && !errors.Is(err, uow.ErrRollbackOnly)
}

// mayHaveCommitted reports whether the handler may have committed the transaction itself in a failed run.
func (t *turn) mayHaveCommitted(s identity.Sighting) bool {
	d := t.record.Delivery
	if t.moveCopy == nil || t.seer == nil || !d.Probed.Load() || identity.HandledAsDelivered(d) {
		return false
	}
	var processed bool
	lookUp := func() (err error) {
		ctx, cancel := t.storeContext(t.record)
		defer cancel()
		processed, err = t.seer.Seen(uow.Detach(ctx), plain(d.Entry().Key))
		return err
	}
	err := t.untilAvailable(lookUp)
	if err != nil { // an ack timeout must not end the retries
		ctx, cancel := t.storeContext(t.record)
		defer cancel()
		err = retryLookup(ctx, t.policy.Ending, t.logUnavailable, lookUp)
	}
	if err == nil && !processed {
		return false
	}
	_, byAnother := t.payloads.Resolve(s)
	return !byAnother
}

// beforeCommit calls [delivery.Delivery.BeforeCommit]. ctx has the transaction and the values of the delivery's context.
func beforeCommit(ctx context.Context, key inbox.Key) error {
	if d := delivery.In(ctx); d != nil {
		if call := d.BeforeCommit.Load(); call != nil {
			return (*call)(ctx, key)
		}
	}
	return nil
}

// moveAfterCommit serves the memory store, and a handler that has committed the transaction itself.
func (t *turn) moveAfterCommit(r identity.Record, cause error) {
	d := t.record.Delivery
	t.warnOfReuse()
	defer func(id string, skip, spent bool) { t.rowID, t.skipHook, t.spentHook = id, skip, spent }(t.rowID, t.skipHook, t.spentHook)
	defer d.Report(d.Outcome())         // bury reports a duplicate if the message has been replayed
	_ = t.untilAvailable(func() error { // each failure is logged, and this delivery has committed
		err := t.buryReused(r, cause)
		if errors.Is(err, inbox.ErrInFlight) { // its replay is running, or it was erased
			return nil
		}
		return err
	})
}

// buryReused stores r without the dead hook: the message may be a duplicate, and compensation would undo the
// handled message. If the hook has committed for the original ID, a failed replay does not repeat it.
func (t *turn) buryReused(r identity.Record, cause error) error {
	t.skipHook = true
	if t.cfg.OnDead != nil && t.finder != nil {
		key := t.record.Delivery.Entry().Key
		err := t.untilAvailable(func() error {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(uow.Detach(t.ctx)), countTimeout)
			defer cancel()
			hooks, err := t.finder.Find(ctx, inbox.Lookup{Consumer: rowformat.DeadHookConsumer(key.Consumer), MessageID: key.MessageID})
			t.spentHook = len(hooks) > 0
			if errors.Is(err, errors.ErrUnsupported) {
				t.spentHook, err = true, nil // the hook runs at most once
			}
			return err
		})
		t.spentHook = t.spentHook || err != nil // a shutdown must not lose the message
	}
	return t.bury(r, 1, false, cause, deadReusedLine())
}

func deadReusedLine() logline.Error {
	line := logDeadInvalid
	line.Detail, line.Remedy = "A message with the same ID was processed. This message is stored as a dead letter.", "Discard it if it is a duplicate, and otherwise replay it."
	return line
}

// checkFailedReuse is like checkReuse, for a delivery whose failure was recorded as r. A
// concurrent delivery of another payload cannot have seen that failure, and its success supersedes it.
func (t *turn) checkFailedReuse(s identity.Sighting, r identity.Record) error {
	d := t.record.Delivery
	if _, confirmed := d.Confirmed(); !confirmed { // the delivery failed before the inbox stage
		key := r.Distinct().Key
		if outcome, _ := d.Outcome(); outcome == delivery.Duplicate {
			key = r.Message()
		}
		if key.MessageID != d.Entry().Key.MessageID { // it was stored or skipped under another ID
			return nil
		}
		d.Confirm(d.Entry().Key)
	}
	if t.payloads.Differs(s, d) {
		if differs, certain := t.payloads.Resolve(s); differs && certain {
			d.Report(delivery.Duplicate, nil)
		}
	}
	return t.checkReuse(s)
}

// checkReuse warns once per consumer if a delivery was skipped as the duplicate of another payload.
// Under Config.Strict, it also stores that message as dead. It returns nil if the delivery can be acked.
func (t *turn) checkReuse(s identity.Sighting) error {
	d := t.record.Delivery
	edited := d.Stored != nil && d.Stored.Edited && d.Stored.SecondPayload && !identity.ChangedID(d) // an edited message has no sighting
	if outcome, _ := d.Outcome(); outcome != delivery.Duplicate || !edited && !t.payloads.Differs(s, d) {
		return nil
	}
	t.warnOfReuse()
	cause := logIDReused.Err(t.cfg.Logger, fields(d.Entry().Key))
	if cause == nil {
		return nil
	}
	differs, certain := t.payloads.Resolve(s)
	if certain && !differs {
		return nil
	}
	if !certain {
		cause = mayBeProcessed(cause)
	}
	err := t.buryReused(t.record.Reused(), cause)
	if err == nil && d.Stored != nil { // otherwise the inbox subscriber marks the delivered row as dead too
		d.Report(delivery.Duplicate, nil)
	}
	return err
}

func mayBeProcessed(cause error) error {
	return fmt.Errorf("this payload may already have been processed, so check its effects before a replay: %w", cause)
}

func (t *turn) warnOfReuse() {
	key := t.record.Delivery.Entry().Key
	if _, logged := t.reusedIDs.LoadOrStore(key.Consumer, true); !logged {
		logIDReused.Log(t.cfg.Logger, fields(key))
	}
}
