package failures

import (
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Attempts returns the history of a message, newest first.
func (s *Table) Attempts(ctx context.Context, consumer, id string) ([]inbox.Attempt, error) {
	const labelInErrors = "consumer"
	return s.history.Attempts(ctx, labelInErrors, consumer, id)
}

// AddAttempts adds counted failures to their messages' histories, in the transaction that counted them.
func (s *Table) AddAttempts(ctx context.Context, failures []*Failure, escape inboxtx.Escape) error {
	always := func(context.Context, *Failure) (bool, error) { return true, nil }
	return s.addAttemptsIf(ctx, failures, escape, always)
}

// AddAttemptsIfRunning is like [Table.AddAttempts], but skips a delivery that has lost its lease or whose message is
// processed, so that the error of an erased message cannot come back. It also skips a count in advance.
func (s *Table) AddAttemptsIfRunning(ctx context.Context, failures []*Failure, escape inboxtx.Escape) error {
	failures = slices.DeleteFunc(slices.Clone(failures), func(f *Failure) bool { return f.Options.CountsInAdvance })
	return s.addAttemptsIf(ctx, failures, escape, s.isRunning)
}

// isRunning reports whether the failed delivery still has its message.
func (s *Table) isRunning(ctx context.Context, f *Failure) (bool, error) {
	if s.hasOwnRow(f) {
		return s.db.Row(ctx, "lock_leased", []any{f.Claim.Lease.Seq, f.Claim.Lease.Receipt}, new(int64))
	}

	// An erasure leaves an inbox row that says "processed".
	state, err := s.dedup.State(ctx, f.Consumer, f.MessageID)
	return state != dedup.Processed, err
}

// RecordDeath adds the last error of a message that the transaction of ctx has marked as dead to its history. After
// the commit, it also increments the consumer's activity count of dead messages, which the console shows.
func (s *Table) RecordDeath(ctx context.Context, r *record.Record, escape inboxtx.Escape) error {
	// AfterCommit cannot fail, because the transaction is the store's own.
	_ = uow.AfterCommit(ctx, func() { activity.Count(s.db.Work(), r.Key.Consumer, activity.Dead, 1) })

	death := &Failure{
		Consumer:  r.Key.Consumer,
		MessageID: r.Key.MessageID,
		Attempts:  r.Attempts,
		tenant:    r.Key.Tenant,
		cause:     r.LastError.String,
		delivery:  delivery.FromContext(ctx),
	}
	return s.AddAttempts(ctx, []*Failure{death}, escape)
}

// addAttemptsIf writes the history entries of the failures for which isWanted returns true.
func (s *Table) addAttemptsIf(
	ctx context.Context,
	failures []*Failure,
	escape inboxtx.Escape,
	isWanted func(context.Context, *Failure) (bool, error),
) error {
	// A delivery can report one failure several times, for example to Fail and then to Bury.
	failures = slices.DeleteFunc(slices.Clone(failures), func(f *Failure) bool {
		return f.delivery != nil && f.delivery.LastRecordedFailure.Load() == f.asEntry(escape)
	})
	if len(failures) == 0 {
		return nil
	}

	var wanted []*Failure
	added, err := s.history.Record(ctx, func(ctx context.Context) (entries []activity.Failure, err error) {
		for _, f := range failures {
			ok, err := isWanted(ctx, f)
			if err != nil {
				return nil, err
			}
			if ok {
				wanted = append(wanted, f)
				entries = append(entries, f.asEntry(escape))
			}
		}
		return entries, nil
	})
	if !added {
		return err
	}

	// A delivery remembers its entry only after the commit, so that a rolled-back entry is written again. If
	// AfterCommit fails, the delivery merely does not remember the entry.
	_ = uow.AfterCommit(ctx, func() {
		for _, f := range wanted {
			if f.delivery != nil {
				f.delivery.LastRecordedFailure.Store(f.asEntry(escape))
			}
		}
	})
	return nil
}

// asEntry returns the history entry of f.
func (f *Failure) asEntry(escape inboxtx.Escape) activity.Failure {
	return activity.Failure{
		Consumer:  f.Consumer,
		MessageID: f.MessageID,
		Tenant:    f.tenant,
		Error:     escape(f.cause),
		Number:    f.Attempts,
	}
}
