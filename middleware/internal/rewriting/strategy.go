package rewriting

import (
	"context"
	"errors"
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
)

// A probe runs the application's middlewares without the handler, to learn the ID that they give a message. A part is
// one of several messages that a middleware passes on for a single delivery. The inner ID is the ID after the
// middlewares. A record with a DigestSource gets a row ID with a digest, which keeps it apart from other messages that
// have its ID.

// Strategy is the [identity.Strategy] that finds the identity of a message with probes.
type Strategy struct {
	watcher *Watcher
	// next runs the application's middlewares, and keeps a probe from the handler. It is nil outside a pipeline.
	next               message.HandlerFunc
	lastProbe          *delivery.Probe // nil if no probe has run
	probedAfterIDTaken bool            // RecordAfterIDTaken has tried to probe
}

// NewStrategy returns the strategy for the delivery of w. If next is nil, the strategy does not probe.
func NewStrategy(w *Watcher, next message.HandlerFunc) *Strategy {
	return &Strategy{watcher: w, next: next}
}

// RecordForWaiting implements [identity.Strategy]. It returns the record of a message that is stored before its handler
// has run, for example during a pause.
//
// It probes if the middlewares have changed an ID or split a message, or if the idempotency key may depend on them.
// That last case is assumed until a message has passed the middlewares with its ID unchanged in this process.
func (s *Strategy) RecordForWaiting(ctx context.Context) identity.Record {
	w := s.watcher
	r := *s.watcher.Entered
	keyUntested := w.Consumers.IdempotencyKey != nil && !r.Changes.IDUnchanged.Load()
	if r.Changes.IDChanged.Load() || w.isMarkedSplitting() || keyUntested || r.KeyNeedsMiddlewares(ctx) {
		return s.probedRecord(ctx)
	}
	return r
}

// RecordForPaused implements [identity.Strategy]. It reports a duplicate only after a probe has confirmed the message's
// ID. known reports whether the inbox would skip a key as a duplicate. If the message looks like a duplicate but no
// probe succeeds, the error is [delivery.ErrPaused].
func (s *Strategy) RecordForPaused(ctx context.Context, known func(inbox.Key) bool) (r identity.Record, duplicate bool, err error) {
	r = s.RecordForWaiting(ctx)
	duplicate = known(r.MessageKey())
	if duplicate && s.lastProbe == nil { // skipping the message under a wrong identity would lose it
		r = s.probedRecord(ctx)
		duplicate = known(r.MessageKey())
	}

	// Without a successful probe, a middleware may still change the ID, so the message stays in its broker.
	probePassed := s.lastProbe != nil && s.lastProbe.MiddlewaresSucceeded
	if duplicate && !probePassed {
		return r, false, delivery.ErrPaused
	}

	return r, duplicate, nil
}

// RecordForQueue implements [identity.Strategy]. It gives r the ID of its row in the retry queue.
//
// A row with that ID may exist already. With IDsStable, the store would take it for the same message and could replace
// it. Until a probe has run, RecordForQueue therefore sets IDsUnknown. The store then reports a differing row as taken,
// and RecordAfterIDTaken probes.
func (s *Strategy) RecordForQueue(ctx context.Context, r identity.Record) identity.Record {
	r = s.withOrigin(ctx, r).WithRowID()
	if s.mayStillProbe() && r.Details.IDStability == delivery.IDsStable && !r.Details.GeneratedID {
		r.Details.IDStability = delivery.IDsUnknown // only a probe can show that a differing copy is the same message
	}
	return r
}

// mayStillProbe reports whether a probe is possible, and none has been tried for this delivery.
func (s *Strategy) mayStillProbe() bool {
	return s.next != nil && s.lastProbe == nil && !s.probedAfterIDTaken
}

// RecordAfterIDTaken implements [identity.Strategy]. The first time that the row's ID is taken, it probes for the
// message's real ID. After that, the message gets a separate row.
func (s *Strategy) RecordAfterIDTaken(ctx context.Context, r identity.Record, taken error) identity.Record {
	if !s.mayStillProbe() {
		return r.InSeparateRow(taken)
	}
	s.probedAfterIDTaken = true
	return s.withOrigin(ctx, s.probedRecord(ctx)).WithRowID()
}

// RecordForFailed implements [identity.Strategy]. It returns the record with the identity after the application's
// middlewares, as far as that is known.
func (s *Strategy) RecordForFailed(ctx context.Context) identity.Record {
	return s.withOrigin(ctx, s.confirmedRecord(ctx))
}

// confirmedRecord returns the record with the identity that the inbox stage computed in the latest run. If that run
// failed before the inbox stage, the result is that of unverifiedRecord.
//
// A failed run does not show whether an ID belongs to the whole message or to its first part. confirmedRecord probes
// to find out.
func (s *Strategy) confirmedRecord(ctx context.Context) identity.Record {
	r := *s.watcher.Entered
	key, ok := r.Delivery.ConfirmedKey()
	if !ok {
		return s.unverifiedRecord(r)
	}

	r.Details.PassedOn = r.Delivery.Result().PassedOn
	id := key.MessageID

	partsOfRun := r.Delivery.PartIDs()
	knownParts := partsOf(r)
	if len(partsOfRun) > len(knownParts) {
		knownParts = partsOfRun
	}

	// No probe is needed if nothing suggests parts, and the ID is either unchanged or confirmed by the row.
	idUnchanged := id == r.Key.MessageID || id == r.Delivery.Entry().Key.MessageID
	idConfirmedByRow := id == r.Details.InnerID && r.Details.KeyConfirmed
	if knownParts == nil && (idUnchanged || idConfirmedByRow) && !s.watcher.treatsAsSplit() {
		return withParts(r, key, nil)
	}

	// Unless the probe shows more, the ID counts as that of a first part.
	if len(knownParts) < 2 && identity.ValidID(id) {
		knownParts = []string{id}
	}

	probe := s.probeAfterFailure(ctx)
	if probe == nil {
		return withParts(r, key, knownParts)
	}

	// The probe has let the middlewares see the message, so a later ack from them does not prove that it was processed.
	r.Details.PassedOn = true
	probedKey, _ := probe.ConfirmedKey()
	probedParts := probe.PartIDs()

	// The run is trusted if the probe finds no parts although the run had some, or finds another ID.
	probeContradictsRun := probedParts == nil && (partsOfRun != nil || probedKey.MessageID != id)
	switch {
	case probeContradictsRun:
		return withParts(r, key, knownParts)
	case probedParts != nil && idUnchanged: // the row's ID must not depend on which part has failed
		return withParts(r, probedKey, probedParts)
	default:
		return withParts(r, key, probedParts)
	}
}

// withOrigin applies [identity.Record.WithOrigin]. If a broker's message has not reached the inbox stage, it also
// keeps its row apart from those of other messages that may have its delivered ID.
func (s *Strategy) withOrigin(ctx context.Context, r identity.Record) identity.Record {
	r = r.WithOrigin(ctx)
	if r.Delivery.Stored != nil || delivery.UnreadableIn(ctx) != nil || !r.IsProvisional() {
		return r
	}

	if r.Changes.AllIDsChanged() {
		// The middlewares have not run far enough to reveal this message's ID, and different
		// messages can share the delivered ID.
		r.DigestSource = r.ContentDigest()
	}

	return s.unverifiedRecord(r)
}

// unverifiedRecord returns the record of a message that has not reached the inbox stage. If the consumer splits
// messages, the message's ID counts as that of a first part, so that a processed ID does not make it a duplicate.
func (s *Strategy) unverifiedRecord(r identity.Record) identity.Record {
	id := identity.MessageIDOfRow(r.Key.MessageID, r.Details.Origin)
	if r.Details.Parts == "" && identity.ValidID(id) && s.watcher.treatsAsSplit() {
		r.DigestSource = r.ContentDigest()
		r.Details.Parts = encodeParts(id)
		r.Details.KeyConfirmed = false
	}
	return r
}

// Duplicate implements [identity.Strategy]. It returns the key that it has checked, and whether that key makes the
// whole message a duplicate. known looks a key up in the inbox. A processed or canceled inner ID does not make the
// message a duplicate, because it may be that of the first part.
func (s *Strategy) Duplicate(r identity.Record, known func(inbox.Key) bool) (inbox.Key, bool) {
	key := r.MessageKey()
	delivered := s.watcher.Entered.Key

	// Without a DigestSource, the key stands for the whole message. The lookup is needless after a failure in the inner
	// stages (FailedInside), because the inbox stage has then found that the message is no duplicate.
	if r.DigestSource == "" && !r.Delivery.Result().FailedInside && known(key) {
		return key, true
	}

	// The message would get a row with a generated ID. It is a duplicate if it was canceled or erased under that ID.
	if r.WithRowID().Key.MessageID != r.Key.MessageID && known(key) {
		return key, true
	}
	if !slices.Contains(partsOf(r), delivered.MessageID) {
		return key, false
	}

	// A part has the delivered ID, so only a cancellation of that ID covers the whole message.
	state, _ := s.watcher.Host.State(delivered) // after an error, the message is kept
	return delivered, state == inbox.StateCanceled
}

// Bury implements [identity.Strategy]. It calls write to store the message as dead. The second argument of write,
// mayBeProcessed, makes the store keep the message although its ID is processed, and skip the dead hook.
//
// That is needed if all known parts are processed. Further parts may exist, so the message must be kept. It may also be
// completely processed, so the hook must not compensate for it.
func (s *Strategy) Bury(r identity.Record, hasHook bool, write func(identity.Record, bool) error) error {
	unprocessed := func(key inbox.Key) bool { return !s.watcher.Host.IsKnownDuplicate(key) }
	keys := partKeys(r)
	knownPartsProcessed := hasHook && len(keys) > 0 && !slices.ContainsFunc(keys, unprocessed)

	// First write the row as that of an unprocessed message. If the store reports a duplicate, but the ID may be that
	// of only the first part, the second write keeps the message nevertheless, without its hook.
	if !knownPartsProcessed {
		const mayBeProcessed = false
		countsAsWhole := mayBeSplit(r)
		err := write(forDeadHook(r, countsAsWhole), mayBeProcessed)

		onlyFirstPartMayBeProcessed := errors.Is(err, delivery.ErrDuplicate) && countsAsWhole
		if !onlyFirstPartMayBeProcessed {
			return err
		}
	}

	const (
		countsAsWhole  = false
		mayBeProcessed = true
	)
	return write(forDeadHook(r, countsAsWhole), mayBeProcessed)
}

// forDeadHook returns r with the IDs under which the store deduplicates the dead hook; see
// [identity.Record.ForDeadHook]. If countsAsWhole is set, a message that may be split counts as whole, because the hook
// could otherwise compensate for a processed message.
func forDeadHook(r identity.Record, countsAsWhole bool) identity.Record {
	r = r.WithRowID()
	rowID := r.Key.MessageID
	id := r.MessageKey().MessageID
	parts := partsOf(r)

	if countsAsWhole {
		id = identity.MessageIDOfRow(rowID, r.Details.Origin)
	}

	r = r.ForDeadHook(id)

	// The row's ID has the form "ID#DIGEST", in which a long ID is truncated. Find the part with that ID.
	prefix, _ := identity.CutDigest(rowID)
	rowPart := slices.IndexFunc(parts, func(id string) bool { return inbox.Clean(id, identity.MaxPrefix) == prefix })
	rowIDDerivesFromPart := rowPart >= 0 && parts[rowPart] != rowID
	if r.Details.FormerID == "" && rowIDDerivesFromPart { // the message's other rows have that ID in common
		r.Details.FormerID = parts[rowPart]
	}

	return r
}

// RedeliveryOf implements [identity.Strategy]. An overdue message is one that was stored after it missed its ack
// deadline, so its broker delivers it again. RedeliveryOf returns the overdue messages of which this delivery is such a
// redelivery.
//
// known, which is not empty, has the overdue messages with this delivery's ID and payload. equal has those of them
// whose metadata matches too. If that does not decide, RedeliveryOf runs the middlewares to compare the keys. If that
// run misses the deadline too, it sets MiddlewareTooSlow on the messages that it presumes to match, so that later
// redeliveries skip the run.
func (s *Strategy) RedeliveryOf(ctx context.Context, known, equal []*identity.Overdue) []*identity.Overdue {
	r := s.watcher.Entered
	changesIDs := r.Changes.IDChanged.Load()
	if len(equal) > 0 && !changesIDs {
		return equal
	}

	// presumed is the result if the middlewares reveal no key. Different metadata can be a mere timestamp, so it is
	// normally ignored. A middleware that changes IDs may derive them from the metadata, which must then be equal.
	presumed := known
	if changesIDs {
		presumed = equal
	}

	// A middleware that has exceeded the deadline before would reveal no key in another run.
	if slices.ContainsFunc(presumed, func(m *identity.Overdue) bool { return m.MiddlewareTooSlow.Load() }) {
		return presumed
	}

	key, identified := s.probeOverdueKey(ctx, known[len(known)-1])
	if r.Delivery.MissedAckDeadline() {
		for _, m := range presumed {
			m.MiddlewareTooSlow.Store(true)
		}
	}

	if !identified {
		return presumed
	}

	return slices.DeleteFunc(known, func(m *identity.Overdue) bool { return m.Key != key })
}
