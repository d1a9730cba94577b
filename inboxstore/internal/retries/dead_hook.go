package retries

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A dead hook is the application's function that compensates for a message that becomes dead, for example by
// canceling an order. It must commit at most once for a message, and must not undo a message that was processed
// under the same idempotency key. One message can be known under several IDs, so the hook is recorded under each of
// them, and is skipped if any already has a record.

// deadHook runs the application's dead hook during one call of Bury. The hook is deduplicated like
// a consumer, by an inbox row in the same transaction; see [rowformat.DeadHookConsumer].
type deadHook struct {
	fn           delivery.DeadHook                     // nil if there is no hook
	addPoolLimit func(context.Context) context.Context // makes Bury's transaction count toward the pool's limit
	dead         inbox.Dead                            // the argument of fn
	key          inbox.Key                             // the hook's inbox row
	formerIDs    []string                              // the hook may have committed under these IDs
	intake       *rowformat.Intake                     // the hook is also recorded under the name of this intake
	ran          bool                                  // fn was called in Bury's latest transaction; Bury resets it
	// estimatedKey is the message's key with an estimated idempotency key, or nil. A message has only an estimate if it
	// failed before the inbox middleware computed its key. The estimate can suppress the hook, but never discards the
	// message.
	estimatedKey *inbox.Key
	suppressed   bool // the estimated key is already processed or has had its hook, so fn must not run

	// handling is the context that fn received, or nil. Bury uses it to run the work that fn has deferred until the
	// message is dead.
	handling *delivery.Handling
}

// newDeadHook determines the keys under which the hook for a failed message is deduplicated. fn may be nil.
func newDeadHook(fn delivery.DeadHook, d inbox.Dead, failed *record.Record, opts record.Options) *deadHook {
	// A "reused-" row holds a second payload that arrived with the ID of another message. A hook would undo that other
	// message, so none runs for such a row.
	if rowformat.IsReused(failed.Key.MessageID) {
		fn = nil
	}

	key := failed.ConfirmedKey()
	var estimatedKey *inbox.Key

	// ConfirmedKey omits an idempotency key that is only an estimate.
	isUnmodified := failed.Origin.InnerID == "" && failed.Origin.Parts == "" // the row holds one message, with its delivered ID
	keyIsEstimate := key.IdempotencyKey != failed.Key.IdempotencyKey
	if isUnmodified && keyIsEstimate {
		estimate := failed.Key
		estimatedKey = &estimate

		// The estimate is trusted only if it comes from the message alone, or if the middlewares are known to leave
		// keys unchanged. Otherwise it may lack its tenant, and its record would suppress the hook of another
		// tenant's message.
		if failed.Origin.KeyFromMessage || opts.KeysStable {
			key = estimate
		}
	}

	key.Consumer = rowformat.DeadHookConsumer(key.Consumer)
	key.MessageID = cmp.Or(opts.MessageID, key.MessageID)

	h := &deadHook{fn: fn, addPoolLimit: opts.LimitHook, dead: d, key: key, estimatedKey: estimatedKey}

	// The message came through an intake, the consumer that stores a broker's messages for a throttled one. The message
	// can become dead under either consumer's name, so the hook is recorded under both.
	if in := failed.Origin.Intake; in.HasRow() {
		h.intake = in

		// The row's idempotency key was rewritten to include the intake's name. The hook gets the original key.
		if in.Scoped {
			h.dead.IdempotencyKey = in.IdempotencyKey
		}
	}

	if opts.FormerID != "" {
		h.formerIDs = []string{opts.FormerID}
	}

	return h
}

// suppressIfDuplicate suppresses the hook if the estimated key is processed, or if its hook has
// committed. requireFree returns [delivery.ErrDuplicate] if a key has an inbox row, and waits for a
// concurrent transaction that inserts that row.
func (h *deadHook) suppressIfDuplicate(ctx context.Context, requireFree func(context.Context, inbox.Key) error) error {
	if h.fn == nil || h.estimatedKey == nil {
		return nil
	}

	err := h.requireEstimateUnused(ctx, requireFree)

	h.suppressed = errors.Is(err, delivery.ErrDuplicate)
	if h.suppressed {
		return nil
	}

	return err
}

// requireEstimateUnused checks the estimated key under the consumer's name, and then under the hook's name.
func (h *deadHook) requireEstimateUnused(ctx context.Context, requireFree func(context.Context, inbox.Key) error) error {
	key := *h.estimatedKey
	if err := requireFree(ctx, key); err != nil {
		return err
	}

	if h.key.IdempotencyKey != "" { // h.key has the estimate too, so [deadHook.runOnce] checks it under the hook's name
		return nil
	}

	key.Consumer = h.key.Consumer
	return requireFree(ctx, key)
}

// runOnce calls the hook in the transaction of ctx, unless it has already committed for the message.
// begin inserts the hook's inbox row. runOnce returns the hook's error unchanged, so that the unit of
// work can retry a deadlock.
func (h *deadHook) runOnce(ctx context.Context, begin func(context.Context, inbox.Key) (inbox.Outcome, error)) (err error) {
	if h.fn == nil {
		return nil
	}

	// Even if the hook is skipped, the loop inserts all of its inbox rows. A replay of the message can fail before the
	// middlewares compute its IDs, and only the ID of its stored row is checked then.
	skipHook := h.suppressed || (h.intake != nil && h.intake.Hooked)
	for _, key := range h.keys() {
		outcome, err := begin(ctx, key)
		if err != nil {
			return err
		}

		if outcome == inbox.Duplicate {
			skipHook = true
		}
		if outcome == inbox.InFlight { // another transaction is running the hook for the same message
			return inbox.ErrInFlight
		}
	}

	if skipHook {
		return nil
	}

	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()

	// The hook gets a copy, so that its changes reach neither the caller nor a retry of the transaction.
	dead := h.dead
	dead.Payload = slices.Clone(dead.Payload)
	dead.Metadata = maps.Clone(dead.Metadata)
	dead.Error = inbox.Clean(dead.Error, record.MaxErrorLength)

	h.ran = true

	// If the hook calls Erase, the store learns from this context that its caller is the dead hook of this message.
	h.handling = &delivery.Handling{
		Context: ctx,
		Mode:    delivery.InDeadHook,
		Keys: func() []inbox.Key {
			return []inbox.Key{{Consumer: dead.Consumer, MessageID: dead.MessageID}}
		},
	}

	err = h.fn(h.handling, dead)
	if err != nil {
		_ = err.Error() // a typed nil pointer panics here, where the panic is recovered
		return err
	}

	// A hook that returns nil after its context was canceled counts as failed.
	return ctx.Err()
}

// keys returns the inbox rows that record the hook.
func (h *deadHook) keys() (keys []inbox.Key) {
	formerIDs := slices.Compact(slices.Sorted(slices.Values(h.formerIDs)))
	for _, id := range append([]string{h.key.MessageID}, formerIDs...) {
		key := h.key

		// An idempotency key is unique among inbox rows, so only the first row holds it. A suppressed hook does not
		// record it at all, because an accepted message with that key may still become dead and need its hook.
		isFormerID := id != h.key.MessageID
		if isFormerID || h.suppressed {
			key = inbox.Key{Consumer: key.Consumer, MessageID: id}
		}
		keys = append(keys, key)
	}

	// One delivery to an intake can store several messages, and each needs its own hook. Only the first, which is no
	// sibling, shares the intake's record.
	if h.intake != nil && !h.intake.Sibling {
		keys = append(keys, h.intake.HookKey())
	}

	return keys
}

// withPoolLimit returns the context with which to begin Bury's transaction; see [delivery.Details.LimitHook].
func (h *deadHook) withPoolLimit(ctx context.Context) context.Context {
	if h.fn == nil || h.addPoolLimit == nil {
		return ctx
	}
	return h.addPoolLimit(ctx)
}

// txOptions returns the options of Bury's transaction. A hook runs at its handler's isolation level.
func (h *deadHook) txOptions(ctx context.Context) []uow.Option {
	handler, ok := delivery.RouteIn(ctx).Handler.(delivery.HookedHandler)
	if ok && h.fn != nil && handler.Isolation() != sql.LevelDefault {
		return []uow.Option{uow.At(handler.Isolation())}
	}
	return nil
}

// asHookError converts the error of Bury's transaction to a [delivery.DeadHookError] if the hook has run.
// That includes a failed commit, which the hook can cause by ignoring the error of a statement.
func (h *deadHook) asHookError(err error) error {
	if err == nil || !h.ran {
		return err
	}
	return delivery.DeadHookError{Text: inbox.Clean(err.Error(), record.MaxErrorLength)}
}
