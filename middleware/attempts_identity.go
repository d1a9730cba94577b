package middleware

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/logline"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file finds the identity under which [Attempts] stores a message; see package identity. It also
// handles an ID that arrives with different payloads.

// isProbe reports whether msg belongs to a probe. A library middleware among the application's
// middlewares must not record it as processed.
func isProbe(msg *message.Message) bool {
	return delivery.ProbeIn(msg.Context()) != nil && delivery.Of(msg) != nil
}

// probe implements [identity.Probe].
func (e *executor) probe() *delivery.Delivery { return e.probeIn(e.ctx) }

func (e *executor) probeIn(ctx context.Context) *delivery.Delivery {
	if !e.canProbe {
		return nil
	}
	d := e.newProbe(ctx)
	_, _ = e.next(d.Message) // the probe has the result
	e.lastProbe = d.Probe
	e.observe(d)
	if _, reached := d.Confirmed(); reached || !d.Probe.Passed { // otherwise a filter has dropped the message
		e.record.Delivery.Probed.Store(true)
	}
	if !d.Probe.Passed {
		return nil
	}
	return d
}

func (e *executor) newProbe(ctx context.Context) *delivery.Delivery {
	cfg := e.cfg.InboxConfig
	return e.record.Delivery.NewProbe(ctx, e.entered, func(msg *message.Message) { keyOf(msg, cfg) })
}

// SkipStored implements [pipeline.Attempts].
func (a *attemptsStage) SkipStored(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if skipped, err := a.skipIfStored(msg); skipped || err != nil {
			return nil, err
		}
		return next(msg)
	}
}

func (a *attemptsStage) skipIfStored(msg *message.Message) (skipped bool, _ error) {
	ctx := msg.Context()
	d := delivery.In(ctx)
	if d == nil || !d.KeepIdentical || a.ids.OnlyUUID && msg.UUID == d.Entry().UUID || a.readCopy == nil || !delivery.ReceiptIn(ctx).MayRepeat {
		return false, nil
	}
	key := keyOf(msg, a.cfg.InboxConfig)
	if key.MessageID == d.Entry().Key.MessageID || key.Validate() != nil { // queueIfBlocked has checked the delivered ID
		return false, nil
	}
	stored, err := a.readCopy(uow.Detach(ctx), key)
	if err != nil {
		return false, fmt.Errorf("%w: %w", inbox.ErrStore, err)
	}
	if stored.Message == nil || !introspect.IsSavedRecord(ctx, stored.KafkaValues) {
		return false, nil
	}
	skip(msg, a.metrics, key, nil, a.cfg.Logger)
	return true, nil
}

// ReportAmbiguousID implements [pipeline.Attempts].
func (a *attemptsStage) ReportAmbiguousID(next message.HandlerFunc) message.HandlerFunc {
	return func(msg *message.Message) ([]*message.Message, error) {
		if a.ids.AmbiguousID(msg) {
			if err := a.warnOfAmbiguousID(a.cfg.Consumer(msg)); err != nil {
				return nil, Permanent(err)
			}
		}
		return next(msg)
	}
}

// warnOfAmbiguousID returns an error if Config.Strict rejects the warning.
func (a *attemptsStage) warnOfAmbiguousID(consumer string) error {
	about := watermill.LogFields{"consumer": consumer}
	if _, logged := a.ambiguousIDs.LoadOrStore(consumer, true); !logged {
		identity.LogIDAmbiguous.Log(a.cfg.Logger, about)
	}
	return identity.LogIDAmbiguous.Err(a.cfg.Logger, about)
}

// observe warns once per consumer if a middleware changes message IDs.
func (e *executor) observe(d *delivery.Delivery) {
	e.observeSplit(d)
	if e.ids.Observe(d) {
		key, _ := d.Confirmed()
		identity.LogIDChanged.Log(e.cfg.Logger, fields(key))
	}
}

// identified returns the record with which to store the message before its handler runs.
func (e *executor) identified() identity.Record {
	if e.refreshMark(); !e.record.NeedsProbe(e.ctx, e.entered) {
		return e.record
	}
	return e.probedRecord()
}

func (e *executor) probedRecord() identity.Record {
	begun := e.countBeforeStart() // a middleware can crash the process too
	if begun > 0 {
		defer e.adjust("take back", e.store.Uncount)
	}
	if begun > 1 {
		return e.record
	}
	return e.record.Probed(e.probe)
}

// confirmed returns the record with which to store the message after a failed run.
func (e *executor) confirmed() identity.Record {
	return e.record.Confirmed(e.probeFailed).WithOrigin(e.ctx, e.entered)
}

// probeFailed is like probe, but also runs after an ack timeout. Cancel, Erase and Purge need the final IDs,
// and a middleware that splits the message reveals a part only after the previous part has succeeded.
func (e *executor) probeFailed() *delivery.Delivery {
	if identity.ChangedID(e.record.Delivery) && identity.LogIDChanged.Rejected(e.cfg.Logger) {
		return nil // Config.Strict has failed the delivery, so the middlewares must not act on a success
	}
	if !e.record.Delivery.MissedAckDeadline() {
		return e.probe()
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(e.ctx), countTimeout)
	defer cancel()
	return e.probeIn(ctx)
}

// runSighted calls next, and records the delivery's payload and outcome.
func (e *executor) runSighted(next message.HandlerFunc) (s identity.Sighting, produced []*message.Message, err error) {
	d := e.record.Delivery
	if s = e.payloads.Arrive(d); e.maySupersede(s) {
		produced, err = e.runKeepingFailed(s, next)
	} else {
		func() {
			defer e.payloads.Leave(s, d)
			produced, err = next(e.msg)
		}()
	}
	if s.Contested && d.Stored == nil && identity.HandledAsDelivered(d) {
		e.warnOfReuse()
	}
	return s, produced, err
}

// maySupersede reports whether Config.Strict may have to keep a failed message with this delivery's ID.
func (e *executor) maySupersede(s identity.Sighting) bool {
	d, suspect := e.record.Delivery, s.Contested
	if d.Stored != nil { // only a separate row can have another payload
		suspect = d.Stored.DeliveredID != ""
	}
	return suspect && e.keepsPayloads && e.readCopy != nil && identity.ValidID(d.Entry().Key.MessageID)
}

// runKeepingFailed calls next, and keeps the failed message that its success supersedes. It reads that
// message first, because the store hides it once the ID is processed.
func (e *executor) runKeepingFailed(s identity.Sighting, next message.HandlerFunc) ([]*message.Message, error) {
	d := e.record.Delivery
	var failed identity.Copy
	produced, err := func() ([]*message.Message, error) {
		defer e.payloads.Leave(s, d)
		err := e.untilAvailable(func() (err error) {
			failed, err = e.readCopy(uow.Detach(e.ctx), d.Entry().Key)
			return err
		})
		if err != nil {
			return nil, err
		}
		if failed.Message != nil {
			next = e.superseding(failed, next)
		}
		return next(e.msg)
	}()
	if failed.Message != nil && identity.Supersedes(d, failed) && e.mayHaveCommitted(s) {
		e.moveAfterCommit(e.record.Superseded(failed), mayBeProcessed(logIDReused.Err(e.cfg.Logger, fields(d.Entry().Key))))
	}
	return produced, err
}

// superseding wraps next, and stores a failed message as checkReuse does if another payload takes its ID.
// The message moves in the handler's transaction, because a crash after the commit would hide it. It moves
// after the handler, which could otherwise wait for the move's locks.
func (e *executor) superseding(failed identity.Copy, next message.HandlerFunc) message.HandlerFunc {
	d, r := e.record.Delivery, e.record.Superseded(failed)
	cause := logIDReused.Err(e.cfg.Logger, fields(d.Entry().Key))
	if failed.Edited && d.Stored == nil { // the payloads may have been equal
		cause = mayBeProcessed(cause)
	}
	var moved atomic.Bool
	move := func(ctx context.Context, key inbox.Key) error {
		if e.moveCopy == nil || key.Consumer != r.Key.Consumer || !identity.Supersedes(d, failed) {
			return nil
		}
		details := r.ForDeadHook().Details
		details.Tenant = r.Key.Tenant
		err := e.moveCopy(ctx, r.Dead(cause, 1), details)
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
			e.warnOfReuse()
			e.reportDead(r, 1, cause, deadReusedLine())
		case handled:
			e.moveAfterCommit(r, cause)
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
func (e *executor) mayHaveCommitted(s identity.Sighting) bool {
	d := e.record.Delivery
	if e.moveCopy == nil || e.duplicates == nil || !d.Probed.Load() || identity.HandledAsDelivered(d) {
		return false
	}
	var processed bool
	lookUp := func() (err error) {
		ctx, cancel := e.storeContext(e.record)
		defer cancel()
		processed, err = e.duplicates.Seen(uow.Detach(ctx), messageKey(d.Entry().Key))
		return err
	}
	err := e.untilAvailable(lookUp)
	if err != nil { // an ack timeout must not end the retries
		ctx, cancel := e.storeContext(e.record)
		defer cancel()
		err = retryLookup(ctx, e.policy.Ending, e.logUnavailable, lookUp)
	}
	if err == nil && !processed {
		return false
	}
	_, byAnother := e.payloads.Resolve(s)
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
func (e *executor) moveAfterCommit(r identity.Record, cause error) {
	d := e.record.Delivery
	e.warnOfReuse()
	defer func(id string) { e.rowID = id }(e.rowID)
	defer d.Report(d.Outcome())         // bury reports a duplicate if the message has been replayed
	_ = e.untilAvailable(func() error { // each failure is logged, and this delivery has committed
		err := e.bury(r, 1, false, cause, deadReusedLine())
		if errors.Is(err, inbox.ErrInFlight) { // its replay is running, or it was erased
			return nil
		}
		return err
	})
}

func deadReusedLine() logline.Error {
	line := logDeadInvalid
	line.Detail, line.Remedy = "A message with the same ID was processed. This message is stored as a dead letter.", "Discard it if it is a duplicate. Otherwise replay it by its row number."
	return line
}

// checkFailedReuse is like checkReuse, for a delivery whose failure was recorded as r. A
// concurrent delivery of another payload cannot have seen that failure, and its success supersedes it.
func (e *executor) checkFailedReuse(s identity.Sighting, r identity.Record) error {
	d := e.record.Delivery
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
	if e.payloads.Differs(s, d) {
		if differs, certain := e.payloads.Resolve(s); differs && certain {
			d.Report(delivery.Duplicate, nil)
		}
	}
	return e.checkReuse(s)
}

// checkReuse warns once per consumer if a delivery was skipped as the duplicate of another payload.
// Under Config.Strict, it also stores that message as dead. It returns nil if the delivery can be acked.
func (e *executor) checkReuse(s identity.Sighting) error {
	d := e.record.Delivery
	edited := d.Stored != nil && d.Stored.Edited && d.Stored.SecondPayload && !identity.ChangedID(d) // an edited message has no sighting
	if outcome, _ := d.Outcome(); outcome != delivery.Duplicate || !edited && !e.payloads.Differs(s, d) {
		return nil
	}
	e.warnOfReuse()
	cause := logIDReused.Err(e.cfg.Logger, fields(d.Entry().Key))
	if cause == nil {
		return nil
	}
	differs, certain := e.payloads.Resolve(s)
	if certain && !differs {
		return nil
	}
	if !certain {
		cause = mayBeProcessed(cause)
	}
	var state inbox.State
	err := e.untilAvailable(func() (err error) {
		state, err = e.stateOf(d.Entry().Key)
		return err
	})
	if err != nil || state == inbox.StateCanceled { // the message must not run, and its payload may be erased data
		return err
	}
	err = e.bury(e.record.Reused(), 1, false, cause, deadReusedLine())
	if err == nil && d.Stored != nil { // otherwise the inbox subscriber marks the delivered row as dead too
		d.Report(delivery.Duplicate, nil)
	}
	return err
}

func mayBeProcessed(cause error) error {
	return fmt.Errorf("this payload may already have been processed, so check its effects before a replay: %w", cause)
}

func (e *executor) warnOfReuse() {
	key := e.record.Delivery.Entry().Key
	if _, logged := e.reusedIDs.LoadOrStore(key.Consumer, true); !logged {
		logIDReused.Log(e.cfg.Logger, fields(key))
	}
}
