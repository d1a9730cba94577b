package retries

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Postpone implements storeapi.Failures.Postpone. If a subscriber on another store has delivered the message, that store
// has its row and takes over the call.
func (s *Transitions) Postpone(
	ctx context.Context,
	p delivery.Postponed,
	backoff func(attempts int) time.Duration,
	details delivery.Details,
) (attempts int, wait time.Duration, err error) {
	if err := p.Key.Validate(); err != nil {
		return 0, 0, err
	}

	opts := record.NewOptions(ctx, details)
	counted := delivery.Failure{Consumer: p.Key.Consumer, MessageID: p.Key.MessageID, Topic: p.Topic, Error: p.Error, Counted: p.Counted}
	failure := failures.NewFailure(ctx, p.Key, counted, opts)

	claim := failure.Claim
	if claim != nil && !claim.BelongsTo(s.db.Work()) {
		return claim.Store.Postpone(ctx, p, backoff, details)
	}

	write := &postponement{failure: failure, cause: p.Error, record: record.New(p, opts), backoff: backoff}
	if err := s.postponements.Write(ctx, claim.ScopeIn(s.db.Work()), write); err != nil {
		return 0, 0, inboxtx.Wrap("schedule retry", s.refreshIfAlreadyStored(ctx, opts, err))
	}
	if write.wait <= 0 {
		return failure.Attempts, write.wait, nil
	}

	// The subscriber must leave the row unchanged after the ack or nack.
	if claim != nil {
		claim.NoteFailureStored()
	}

	// Tell this process's subscribers when the retry is due, so that it does not wait for a poll.
	s.listeners.AfterPostpone(claim, write.record, write.wait)

	return failure.Attempts, write.wait, nil
}

// postponement is the write of one call of Postpone.
type postponement struct {
	failure *failures.Failure
	cause   string
	record  *record.Record
	backoff func(attempts int) time.Duration
	wait    time.Duration // the result of backoff; unless it is positive, the failure is only counted
}

func (p *postponement) message() groupcommit.Message { return messageOf(p.failure) }

// messageOf returns the message that has failed.
func messageOf(f *failures.Failure) groupcommit.Message {
	m := groupcommit.Message{Consumer: f.Consumer, ID: f.MessageID}
	if f.Claim != nil && !f.Options.CountsInAdvance {
		m.Seq = f.Claim.Lease.Seq
	}
	return m
}

// postponeAll counts the failures, schedules their retries, and adds their errors to the histories.
func (s *Transitions) postponeAll(ctx context.Context, writes []*postponement, escape inboxtx.Escape) error {
	all := make([]*failures.Failure, len(writes))
	for i, w := range writes {
		all[i] = w.failure
	}
	if err := s.failures.Increment(ctx, all, escape); err != nil {
		return err
	}

	var accepted []*postponement
	var retried, onlyCounted []*failures.Failure
	for _, w := range writes {
		w.record.SetFailure(w.cause, w.failure.Attempts)
		w.wait = w.backoff(w.failure.Attempts)

		if claim := w.failure.Claim; w.wait > 0 && claim != nil && !claim.InRetryQueue {
			accepted = append(accepted, w)
			retried = append(retried, w.failure)
			continue
		}

		hasRetry, err := s.postponeOne(ctx, w, escape)
		if err != nil {
			return err
		}
		if hasRetry {
			retried = append(retried, w.failure)
		}
		if w.wait <= 0 {
			onlyCounted = append(onlyCounted, w.failure)
		}
	}

	if err := s.backOffAccepted(ctx, accepted, escape); err != nil {
		return err
	}

	retried = slices.DeleteFunc(retried, func(f *failures.Failure) bool { return f.Options.Uncounted })
	if err := s.failures.AddAttempts(ctx, retried, escape); err != nil {
		return err
	}
	return s.failures.AddAttemptsIfRunning(ctx, onlyCounted, escape)
}

// postponeOne follows the count of a broker's message, or of a message without a backoff. It reports whether it has
// stored a retry.
func (s *Transitions) postponeOne(ctx context.Context, w *postponement, escape inboxtx.Escape) (hasRetry bool, err error) {
	if err := s.failures.Apply(ctx, []*failures.Failure{w.failure}); err != nil {
		return false, err
	}
	if err := s.requireCountable(ctx, w.failure.Options); err != nil {
		return false, err
	}

	switch claim := w.failure.Claim; {
	case w.wait > 0 && claim != nil:
		return true, s.reschedule(ctx, claim, w.record, w.wait, escape)
	case w.wait > 0:
		return s.insertRetryUnlessRedundant(ctx, w.record, w.wait, escape)
	case claim == nil: // nothing is stored, so no write would notice that a different message has this ID
		return false, s.requireIDNotTaken(ctx, w.record)
	default:
		return false, nil
	}
}

// requireIDNotTaken returns an error if a different retrying or dead message has the ID of r, a failed
// delivery from a broker. The failure count under that ID may then belong to the other message.
func (s *Transitions) requireIDNotTaken(ctx context.Context, r *record.Record) error {
	known, err := s.records.ReadRetryingOrDead(ctx, r)
	if err != nil {
		return err
	}

	_, err = r.Compare(known)
	return err
}

// insertRetryUnlessRedundant stores the retry of a message that came directly from a broker. The message needs none if
// it has been processed or accepted meanwhile. If a different message has been, the error is [delivery.ErrConflict].
func (s *Transitions) insertRetryUnlessRedundant(
	ctx context.Context,
	failed *record.Record,
	wait time.Duration,
	escape inboxtx.Escape,
) (inserted bool, err error) {
	redundant, _, err := s.isRedundant(ctx, failed)
	if err != nil {
		return false, err
	}
	if redundant {
		return false, nil
	}

	err = s.insertRetry(ctx, failed, wait, escape)
	return err == nil, err
}

// backOffAccepted ends the leases of accepted messages, stores their errors and attempt counts, and makes their rows due
// after their backoffs. It returns [inbox.ErrInFlight] if a lease is lost.
//
// It does the work of [failures.Table.Apply] too. An erasure ends the lease, and an accepted message is in no backlog.
func (s *Transitions) backOffAccepted(ctx context.Context, writes []*postponement, escape inboxtx.Escape) error {
	if len(writes) == 0 {
		return nil
	}

	type wireBackoff struct {
		Seq        int64  `json:"seq"`
		LeaseToken string `json:"lease_token"`
		Error      string `json:"error"`
		Failures   int    `json:"failures"`
		Delay      int64  `json:"delay"`
		MustRun    int    `json:"must_run"`
	}

	list := make([]wireBackoff, len(writes))
	for i, w := range writes {
		list[i] = wireBackoff{
			Seq:        w.failure.Claim.Lease.Seq,
			LeaseToken: w.failure.Claim.Lease.Receipt,
			Error:      escape(w.record.LastError.String),
			Failures:   w.failure.Attempts,
			Delay:      w.wait.Microseconds(),
		}
		if w.failure.Options.FailedInHandler {
			list[i].MustRun = 1
		}
	}

	current, err := sqlrun.All(ctx, s.db, "back_off_claimed", []any{sqlrun.JSON(list)}, sqlrun.Column[int64])
	if err != nil {
		return err
	}
	if len(current) < len(writes) {
		return inbox.ErrInFlight
	}

	return nil
}

// requireCountable returns an error if the failed delivery is an unchanged copy of a message that the inbox
// already stores; see [delivery.Details.BrokerMessage]. That error rolls back the count.
//
// Call it after incrementing the count. If two copies fail at the same time, the first one locks the failure record
// until it has stored its retry. The second one waits for that lock in its increment, so its check then finds the
// retry.
func (s *Transitions) requireCountable(ctx context.Context, opts record.Options) error {
	if opts.BrokerMessage == nil {
		return nil
	}

	r := record.New(*opts.BrokerMessage, opts)

	// A count in advance is made before the handler runs. It is not needed if Accept has stored the message, because
	// the inbox stage will skip this delivery as a duplicate.
	if opts.CountsInAdvance {
		_, state, err := s.records.Find(ctx, r.Key.Consumer, r.Key.MessageID)
		if err != nil {
			return err
		}
		if state == record.Pending || state == record.Leased {
			return delivery.ErrAlreadyStored
		}
	}

	// r.queue is the retry queue. Without a row there, the message has no retry of which r could be a copy.
	_, retryState, err := s.records.Find(ctx, r.Queue, r.Key.MessageID)
	if err != nil {
		return err
	}
	if retryState == "" {
		return nil
	}

	known, err := s.records.ReadRetryingOrDead(ctx, r)
	if err != nil {
		return err
	}
	return r.RequireCountable(known)
}

// refreshIfAlreadyStored handles countErr, the error of a transaction that counted a failure, and usually returns it
// unchanged. [delivery.ErrAlreadyStored] means that the failed delivery is a copy of a stored retry.
// refreshIfAlreadyStored then writes the copy's metadata and key to that row, in a new transaction, because the
// producer may have corrected them. If a subscriber has taken the row meanwhile, it returns [delivery.ErrRowLeased], so
// that the caller repeats the count. A count that is made before the handler runs refreshes nothing.
func (s *Transitions) refreshIfAlreadyStored(ctx context.Context, opts record.Options, countErr error) error {
	if opts.CountsInAdvance || !errors.Is(countErr, delivery.ErrAlreadyStored) {
		return countErr
	}

	err := inboxtx.WriteSeparately(ctx, s.db, func(ctx context.Context, escape inboxtx.Escape) error {
		r := record.New(*opts.BrokerMessage, opts)

		known, err := s.records.ReadRetryingOrDead(ctx, r)
		if err != nil {
			return err
		}
		if known == nil { // the row has disappeared since the count, so the count must be repeated
			return delivery.ErrRowLeased
		}

		// The row may have become dead or been replaced since the count. It is then left as it is.
		isSameRetry := known.State != record.Dead && r.IsUnchanged(known)
		if !isSameRetry {
			return nil
		}

		r.InheritKey(known)
		if err := s.replaceContent(ctx, r, contentArgs(r, escape), r.Origin.KeyConfirmed); err != nil {
			return err
		}
		if err := s.setMustRun(ctx, r); err != nil {
			return err
		}

		// replaceContent can record in the row that the middlewares have already seen the message. If a deduplicating
		// middleware then drops the retry, the subscriber notices. But a subscriber may have claimed the row before
		// this update. It has read the old content, and may delete the row unprocessed, so acking the copy could lose
		// the message. Read the state again to detect such a claim.
		_, known.State, err = s.records.Find(ctx, r.Queue, r.Key.MessageID)
		if err != nil {
			return err
		}
		if known.State == "" {
			return delivery.ErrRowLeased
		}

		return r.RequireSafeToAck(known)
	})
	if err != nil {
		return err
	}

	return countErr
}
