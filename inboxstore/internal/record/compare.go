package record

import (
	"cmp"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// Conflicts reports whether later is a different message with the ID of earlier, which is neither dead nor erased.
func Conflicts(earlier, later inbox.Key) bool {
	return knownid.Judge(knownid.Earlier{Key: earlier}, later) == knownid.Conflict
}

// CanReplace reports whether the dead row of r may replace former, the row with the ID r.MovedFrom. former may be nil.
// If the retry of r is gone, a different message can be dead under its ID.
func (r *Record) CanReplace(former *Record) bool {
	return former != nil && (former.State != Dead || r.Duplicates(former))
}

// Duplicates reports whether r is the same message as the stored row known.
func (r *Record) Duplicates(known *Record) bool {
	return ident.Judge(known.AsCopy(), r.AsCopy()) == knownid.Duplicate
}

// DuplicatesInboxRow reports whether r is the same message as the one whose inbox row has the key original. That row
// has the ID or the confirmed idempotency key of r.
//
// Under one ID, even an estimated key counts, because ignoring a right one would drop another tenant's message. A wrong
// one keeps a duplicate stored; see [Record.DiffersOnlyByEstimate].
func (r *Record) DuplicatesInboxRow(original inbox.Key) bool {
	return !Conflicts(original, r.AsCopy().KeyWithDigest())
}

// DiffersOnlyByEstimate reports whether only its estimated tenant or idempotency key sets r apart from the message whose
// inbox row has the key original. A replay of r must then keep its ID, so that the inbox stage compares the final key.
// Under a "reused-" ID, a duplicate would run again.
func (r *Record) DiffersOnlyByEstimate(original inbox.Key) bool {
	// An edit marks even a final key as an estimate.
	if r.Origin.Edited || r.DuplicatesInboxRow(original) {
		return false
	}

	key := r.ConfirmedKey()
	key.Digest = r.AsCopy().KeyWithDigest().Digest
	return !Conflicts(original, key)
}

// IsRedundantBeside reports whether the broker's message r needs no retry, because it is the processed or accepted
// message whose inbox row has the key original. For a different message, it returns [delivery.ErrConflict], unless the
// key of r is only an estimate. The retry then decides, because its final key can still make it a duplicate.
func (r *Record) IsRedundantBeside(original inbox.Key) (bool, error) {
	if r.DuplicatesInboxRow(original) {
		return true, nil
	}
	if r.AsCopy().HasFinalKey() {
		return false, delivery.ErrConflict
	}
	return false, nil
}

// Compare decides whether r may replace the stored row known, which may be nil, or whether that row stays. If they
// are different messages, the verdict is SeparateRow, and the error says why: [delivery.ErrSecondPayload] if r is
// known to differ, and [delivery.ErrIDTaken] if it only may.
func (r *Record) Compare(known *Record) (ident.Verdict, error) {
	if known == nil {
		return ident.ReplaceRow, nil
	}

	verdict := ident.Compare(known.AsCopy(), r.AsCopy())
	if verdict == ident.SeparateRow && ident.IsSecondPayload(known.AsCopy(), r.AsCopy()) {
		return verdict, delivery.ErrSecondPayload
	}
	if verdict == ident.SeparateRow {
		return verdict, delivery.ErrIDTaken
	}

	return verdict, nil
}

// IsSkippableRedelivery reports whether r is an unchanged redelivery of known that must not run now; see
// [delivery.BehindOptions.AckIfStoredUnchanged]. known may be nil.
func (r *Record) IsSkippableRedelivery(known *Record, queueing delivery.BehindOptions) bool {
	if !queueing.AckIfStoredUnchanged || !r.IsUnchanged(known) {
		return false
	}
	return !queueing.OnlyAheadOfOffset || known.Origin.AheadOfOffset
}

// IsUnchanged reports whether r has the content of known, which may be nil.
func (r *Record) IsUnchanged(known *Record) bool {
	return known != nil && ident.Unchanged(known.AsCopy(), r.AsCopy())
}

// RequireSafeToAck checks that the delivery r can be acked in reliance on the stored row known, which may be nil. It
// returns [delivery.ErrRowLeased] if a subscriber is delivering that row and may still delete it unprocessed.
//
// The subscriber deletes the row if a middleware filters the message, or if the message has never failed and now goes
// to a dead-letter topic. If that message is then requeued at the broker and arrives as r, acking r would lose it. A
// message that has already failed in its handler becomes dead instead of being deleted, so an unchanged r can be
// acked in that case.
func (r *Record) RequireSafeToAck(known *Record) error {
	if known == nil || known.State != Leased {
		return nil
	}

	failedInHandler := known.Attempts > 0 && known.Origin.PassedOn
	if failedInHandler && r.IsUnchanged(known) {
		return nil
	}
	return delivery.ErrRowLeased
}

// RequireCountable returns an error if the failure of r must not be counted, because r is an unchanged copy of the
// retrying message known, whose retries count the attempts; see [delivery.Details.BrokerMessage]. The error is
// [delivery.ErrAlreadyStored] if r can be acked, and otherwise that of RequireSafeToAck. known may be nil.
func (r *Record) RequireCountable(known *Record) error {
	if !r.IsUnchanged(known) || known.State == Dead {
		return nil
	}

	// If the caller does not deliver the retry queue, a row that is due may never run. The broker's redeliveries
	// are then the only attempts, and must count.
	waitsForDelivery := known.State != Leased && !known.dueAt.After(time.Now())
	if r.callerSkipsRetryQueue && waitsForDelivery {
		return nil
	}

	if err := r.RequireSafeToAck(known); err != nil {
		return err
	}
	return delivery.ErrAlreadyStored
}

// InheritKey gives r the tenant and idempotency key of the row that it replaces, if r has none and
// both are the same message. Otherwise a replay would not recognize that another message with the key
// was processed, and an erasure by tenant would miss the row. known may be nil.
func (r *Record) InheritKey(known *Record) {
	if known == nil || !r.Duplicates(known) {
		return
	}
	if r.Key.IdempotencyKey != "" { // the producer may have corrected it
		return
	}

	// An unconfirmed idempotency key may be wrong, so r then inherits only a missing tenant.
	if known.ConfirmedKey().IdempotencyKey == "" {
		r.Key.Tenant = cmp.Or(r.Key.Tenant, known.Key.Tenant)
		return
	}

	// The inherited key is confirmed. It was not computed from r, so a retry must use it as it is stored.
	r.Key.Tenant = known.Key.Tenant
	r.Key.IdempotencyKey = known.Key.IdempotencyKey
	r.Origin.KeyConfirmed = true
	r.Origin.RecomputeKey = false
	r.Origin.KeyFromMessage = false
}
