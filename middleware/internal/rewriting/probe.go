package rewriting

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
)

// A probe runs the application's middlewares with a copy of the message, and ends before the inbox stage. It reveals
// the ID that those middlewares give a message, without running the handler. If they split the message, it also reveals
// the IDs of the resulting messages, its parts.

// probe runs the application's middlewares without the handler. It returns the delivery that they passed to
// the inbox stage, or nil if they failed or cannot be run in this way.
//
// It also sets s.lastProbe, which tells the other methods that a probe has run, and whether it succeeded. The watcher
// records any changed ID or part, which can write to the store. Unless a middleware has filtered the message out, probe
// marks the real delivery as seen by the middlewares (MarkPassedOn).
func (s *Strategy) probe(ctx context.Context) *delivery.Delivery {
	if s.next == nil {
		return nil
	}

	d := s.newProbe(ctx)
	_, _ = s.next(d.Message) // d records the result
	s.lastProbe = d.Probe
	s.watcher.recordChanges(d)

	// A deduplicating middleware may now remember the message, and ack its real run without calling the handler.
	// MarkPassedOn makes middleware.Attempts store the message as dead after such an ack, instead of losing it. That
	// is unnecessary if a filter has dropped the probe, which is a success that has not reached the inbox stage.
	_, reached := d.ConfirmedKey()
	filtered := d.Probe.MiddlewaresSucceeded && !reached
	if !filtered {
		s.watcher.Entered.Delivery.MarkPassedOn()
	}

	if !d.Probe.MiddlewaresSucceeded {
		return nil
	}

	return d
}

// newProbe returns the delivery for a probe. In place of the inner stages, it calls Key, which records the message's
// key in that delivery.
func (s *Strategy) newProbe(ctx context.Context) *delivery.Delivery {
	entered := s.watcher.Entered
	functions := s.watcher.Consumers.KeyFunctions
	return entered.Delivery.NewProbe(ctx, entered.BeforeMiddlewares, func(msg *message.Message) { functions.Key(msg) })
}

// probedRecord returns the record with the identity that a probe finds. The identity is unchanged if the message does
// not reach the inbox stage.
func (s *Strategy) probedRecord(ctx context.Context) identity.Record {
	r := *s.watcher.Entered
	host := s.watcher.Host

	// If the retry policy asks for it, CountBeforeStart stores a failure before the probe runs, because a middleware
	// can crash the process. Uncount removes that failure afterward, so it remains only after a crash. failureCount is
	// the message's number of failures including this one, or 0 if nothing was stored.
	failureCount := host.CountBeforeStart()
	if failureCount > 0 {
		defer host.Uncount()
	}

	// A failure from an earlier delivery remains. That delivery's probe may have crashed, so no probe runs now.
	if failureCount > 1 {
		return r
	}

	d := s.probe(ctx)
	if d == nil {
		return r
	}

	key, ok := d.ConfirmedKey()
	if !ok {
		return r
	}

	// The row records that the middlewares have seen the message. If one of them later acks it without calling the
	// handler, the message becomes dead instead of being lost.
	r.Details.PassedOn = true
	return withParts(r, key, d.PartIDs())
}

// probeAfterFailure probes after a failed run. Cancel, Erase and Purge need the final IDs of all parts. The failed run
// has not revealed them, because a middleware passes on a part only after the previous part has succeeded.
//
// A missed ack deadline has canceled ctx, so the probe then gets a new context that lasts for storeTimeout.
func (s *Strategy) probeAfterFailure(ctx context.Context) *delivery.Delivery {
	d := s.watcher.Entered.Delivery

	// Config.Strict has failed this delivery because a middleware changed its ID. A probe looks like a success to the
	// middlewares, and they must not act on one for a rejected message.
	if identity.ReachedInboxWithOtherID(d) && identity.LogIDChanged.Rejected(s.watcher.Consumers.Logger) {
		return nil
	}
	if !d.MissedAckDeadline() {
		return s.probe(ctx)
	}

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
	defer cancel()

	return s.probe(ctx)
}

// probeOverdueKey probes for the key of a delivery that may repeat m, a message that was stored after its ack deadline.
//
// The middlewares must not see a new result for that message. After a success, they might delete data that the stored
// message needs. After another error, they might publish a copy to a poison queue. The probe therefore repeats the
// timeout of m: it cancels the context, and returns the same error. Like probe, it marks the message as passed on.
func (s *Strategy) probeOverdueKey(ctx context.Context, m *identity.Overdue) (key inbox.Key, identified bool) {
	if s.next == nil {
		return key, false
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	d := s.newProbe(ctx)
	identify := d.Probe.Identify
	d.Probe.Err = m.Err
	d.Probe.Identify = func(msg *message.Message) {
		identify(msg)
		cancel(m.Cause)
	}

	_, _ = s.next(d.Message) // d records the result
	s.watcher.Entered.Delivery.MarkPassedOn()
	return d.ConfirmedKey()
}
