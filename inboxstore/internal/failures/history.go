package failures

import (
	"cmp"
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Attempts returns the history of a message, newest first.
func (s *Table) Attempts(ctx context.Context, consumer, id string) ([]inbox.Attempt, error) {
	const labelInErrors = "consumer"
	return s.history.Attempts(ctx, labelInErrors, consumer, id)
}

// AddAttemptIfRunning adds a counted failure to the message's history, in the transaction that counted
// it. It skips a delivery that has lost its lease or whose message is processed, so that the error
// of an erased message cannot come back.
func (s *Table) AddAttemptIfRunning(
	ctx context.Context,
	key inbox.Key,
	cause string,
	number int,
	opts record.Options,
	escape inboxtx.Escape,
) error {
	if opts.CountsInAdvance {
		return nil
	}

	key.Tenant = cmp.Or(key.Tenant, opts.Tenant)

	// A stored message is still running if its lease token is current, which lock_leased tests by locking the row. Any
	// other message is still running unless its inbox row says that it is processed, as it does after an erasure.
	stillRunning := func(ctx context.Context) (bool, error) {
		if claim := rowclaim.OfMessage(ctx, key); claim != nil && claim.BelongsTo(s.db.Work()) {
			return s.db.Row(ctx, "lock_leased", []any{claim.Lease.Seq, claim.Lease.Receipt}, new(int64))
		}

		state, err := s.dedup.State(ctx, key.Consumer, key.MessageID)
		return state != dedup.Processed, err
	}
	return s.AddAttempt(ctx, key, escape(inbox.Clean(cause, record.MaxErrorLength)), number, stillRunning)
}

// RecordDeath adds the last error of a message that the transaction of ctx has marked as dead to its history. After
// the commit, it also increments the consumer's activity count of dead messages, which the console shows.
func (s *Table) RecordDeath(ctx context.Context, r *record.Record, escape inboxtx.Escape) error {
	// AfterCommit cannot fail, because the transaction is the store's own.
	_ = uow.AfterCommit(ctx, func() { activity.Count(s.db.Work(), r.Key.Consumer, activity.Dead, 1) })

	var always func(context.Context) (bool, error) // nil, so AddAttempt checks no condition
	return s.AddAttempt(ctx, r.Key, escape(r.LastError.String), r.Attempts, always)
}

// AddAttempt writes a history entry, unless the delivery in ctx has already written it. A delivery
// can report one failure several times, for example to Fail and then to Bury.
//
// wanted may be nil. Otherwise the entry is written only if wanted returns true.
func (s *Table) AddAttempt(
	ctx context.Context,
	key inbox.Key,
	cause string,
	number int,
	wanted func(context.Context) (bool, error),
) error {
	f := activity.Failure{
		Consumer:  key.Consumer,
		MessageID: key.MessageID,
		Tenant:    key.Tenant,
		Error:     cause,
		Number:    number,
	}
	d := delivery.FromContext(ctx)
	if d != nil && d.LastRecordedFailure.Load() == f {
		return nil
	}

	added, err := s.history.Record(ctx, f, wanted)

	// The delivery remembers the entry only after the commit, so that a rolled-back entry is written again. If
	// AfterCommit fails, the delivery merely does not remember the entry.
	if added && d != nil {
		_ = uow.AfterCommit(ctx, func() { d.LastRecordedFailure.Store(f) })
	}

	return err
}
