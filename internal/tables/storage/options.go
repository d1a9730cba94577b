package storage

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The forwarder claims (leases) rows from an outboxstore.Source, and later completes, releases or rejects them. The
// inbox's queues run on the same forwarder. A "cursor" is the position at which a store's next claim resumes its
// search, so a row that becomes claimable behind a cursor is missed until the cursor is rewound.

// Options are the internal arguments of one call to an outboxstore.Source. They travel in the context
// because applications wrap that interface, so its methods cannot get more parameters. All methods
// share the type, because a wrapper may call one method with the context of another.
type Options struct {
	// Filter selects the topics of an outbox. Claim leases only their rows, and Release rewinds only
	// the cursors that overlap them.
	Filter TopicFilter

	// The following fields apply to Claim. A row that a claim excludes still blocks the later rows
	// with its ordering key.

	// Speculative is true if no commit or notification has announced rows, so the claim is likely to find none. The
	// store can then check with a cheap read before it begins a transaction.
	Speculative bool
	// FormerFilter is the filter of the forwarder's previous claim. It is nil unless a pause or resume has changed
	// the filter since. Cursors belong to a filter, so the store then drops them and searches all rows.
	FormerFilter *TopicFilter
	// UnpausedTopics is set by a forwarder that cannot read the pauses, because a wrapper hides the store's
	// Pauses method. The store passes itself, and receives the topics that are not paused.
	UnpausedTopics func(ctx context.Context, store PauseSource) (TopicFilter, error)

	// Topic limits a SQL inbox queue to the rows of one topic, and the rows that any handler of the
	// consumer can receive. A dialect with only the older claim statement ignores it.
	Topic string
	// Limits restricts the rows of an in-memory inbox queue, by ordering key. It keeps an accepted message from
	// overtaking one with the same key in the consumer's retry queue. The SQL stores do that in their claim
	// statement.
	Limits map[string]ClaimLimit
	// OnExpiredLease, if set, is called for each row of a SQL inbox queue whose expired lease the claim has taken over.
	// started is true if the row records that the delivery under the expired lease had started.
	OnExpiredLease func(seq int64, started bool)
	// Gate, if set, replaces the claim of a SQL inbox queue. Package throttle uses it to enforce its limits.
	Gate Gate

	// The following fields apply to Complete, Release, Renew and Reject.

	// FirstDue and FirstSeq are the lowest due time, in microseconds, and sequence number of the rows. Release rewinds
	// the cursors that far. If they are 0, the next claim searches all rows.
	FirstDue, FirstSeq int64
	// EndedKeys lists the ordering keys of the leases that end, so that filtered claims find the next
	// rows of those keys without a search.
	EndedKeys []string
	// UndoAttempt makes Release undo the attempt that each claim has counted when it leased its row.
	UndoAttempt bool
	// Abort, if set, is canceled at the forwarder's shutdown deadline. It ends a write that ignores
	// ordinary cancellation, so that an unresponsive database cannot block shutdown.
	Abort context.Context
}

// ClaimLimit restricts the rows of an ordering key that may be leased. The zero value admits none.
type ClaimLimit struct {
	// Seq is the highest row number that may be leased.
	Seq int64
	// Due is the latest due time with which a row may be leased for the first time.
	Due time.Time
}

// PauseSource is a store that supports pauses.
type PauseSource interface {
	Pauses(ctx context.Context) ([]inbox.Pause, error)
}

// Topics returns the topics that a claim on store may lease: those of o.Filter, without the paused ones if
// o.UnpausedTopics is set. In that case, it can query the store's pauses.
func (o Options) Topics(ctx context.Context, store PauseSource) (TopicFilter, error) {
	if o.UnpausedTopics == nil {
		return o.Filter, nil
	}

	unpaused, err := o.UnpausedTopics(ctx, store)
	return o.Filter.Intersect(unpaused), err
}

type optionsKey struct{}

// WithOptions returns the context for one call. It replaces any options in ctx.
func WithOptions(ctx context.Context, options Options) context.Context {
	return context.WithValue(ctx, optionsKey{}, options)
}

// TakeOptions returns the options in ctx, or the zero value, and a context without them. A store
// calls it once, in the exported method, so that the options do not apply to nested calls.
func TakeOptions(ctx context.Context) (context.Context, Options) {
	options, _ := ctx.Value(optionsKey{}).(Options)
	return WithoutOptions(ctx), options
}

// WithoutOptions returns a context that carries no options.
//
// The options describe one call, and would otherwise also apply to any store that is called with a derived context.
func WithoutOptions(ctx context.Context) context.Context {
	if ctx.Value(optionsKey{}) == nil {
		return ctx
	}

	// A context cannot remove a value, so nil hides the parent's options.
	return context.WithValue(ctx, optionsKey{}, nil)
}
