package retries

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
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

	// claim is the lease under which an inbox subscriber delivers the message. It is nil for a broker's delivery.
	claim := rowclaim.OfMessage(ctx, p.Key)
	if claim != nil && !claim.BelongsTo(s.db.Work()) {
		return claim.Store.Postpone(ctx, p, backoff, details)
	}

	opts := record.NewOptions(ctx, details)
	r := record.New(p, opts)

	err = inboxtx.WriteSeparately(ctx, s.db, func(ctx context.Context, escape inboxtx.Escape) (err error) {
		attempts, err = s.failures.CountPostponed(ctx, p, opts, escape)
		if err != nil {
			return err
		}
		if err := s.requireCountable(ctx, opts); err != nil {
			return err
		}

		r.SetFailure(p.Error, attempts)
		wait = backoff(attempts)

		if wait <= 0 { // the failure is counted, but no retry is scheduled
			// Nothing is stored here, so no write would notice that a different message has this ID.
			if claim == nil {
				if err := s.requireIDNotTaken(ctx, r); err != nil {
					return err
				}
			}
			return s.failures.AddAttemptIfRunning(ctx, p.Key, p.Error, attempts, opts, escape)
		}

		scheduled, err := s.schedule(ctx, claim, r, wait, escape)
		if err != nil {
			return err
		}

		// AddAttempt adds the error to the message's history, which is done only if a retry was stored and the failure
		// was counted. Its nil argument sets no further condition.
		if !scheduled || opts.Uncounted {
			return nil
		}

		return s.failures.AddAttempt(ctx, p.Key, escape(r.LastError.String), attempts, nil)
	})
	if err != nil {
		return 0, 0, inboxtx.Wrap("schedule retry", s.refreshIfAlreadyStored(ctx, opts, err))
	}

	if wait <= 0 {
		return attempts, wait, nil
	}

	// The subscriber must leave the row unchanged after the ack or nack.
	if claim != nil {
		claim.NoteFailureStored()
	}

	// Tell this process's subscribers when the retry is due, so that it does not wait for a poll.
	s.listeners.AfterPostpone(claim, r, wait)

	return attempts, wait, nil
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

// schedule makes a failed message due after wait. claim is nil if the message came directly from a broker.
// Such a message needs no retry if it has been processed or accepted meanwhile, and schedule then returns false.
// If a different message has been, it returns [delivery.ErrConflict].
func (s *Transitions) schedule(
	ctx context.Context,
	claim *rowclaim.Claim,
	failed *record.Record,
	wait time.Duration,
	escape inboxtx.Escape,
) (scheduled bool, err error) {
	if claim != nil {
		err := s.reschedule(ctx, claim, failed, wait, escape)
		return err == nil, err
	}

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

// Fail implements storeapi.Failures.Fail. It counts the failure and adds it to the history, in one transaction.
func (s *Transitions) Fail(ctx context.Context, f delivery.Failure, details delivery.Details) (attempts int, err error) {
	opts := record.NewOptions(ctx, details)

	err = inboxtx.WriteSeparately(ctx, s.db, func(ctx context.Context, escape inboxtx.Escape) (err error) {
		attempts, err = s.failures.Increment(ctx, f, opts, escape)
		if err != nil {
			return err
		}
		if err := s.requireCountable(ctx, opts); err != nil {
			return err
		}
		if err := s.requireOwnCount(ctx, f, opts); err != nil {
			return err
		}

		key := inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}
		return s.failures.AddAttemptIfRunning(ctx, key, f.Error, attempts, opts, escape)
	}, s.failOptions...)
	if errors.Is(err, errCountOfOtherMessage) {
		return firstAttempt, nil
	}
	if err != nil {
		return 0, inboxtx.Wrap("count failure", s.refreshIfAlreadyStored(ctx, opts, err))
	}

	return attempts, nil
}

// requireOwnCount returns errCountOfOtherMessage if a different message is in the retry queue under the ID of f.
func (s *Transitions) requireOwnCount(ctx context.Context, f delivery.Failure, opts record.Options) error {
	failed := brokerFailure(ctx, f, opts)
	if failed == nil {
		return nil
	}

	retry, err := s.records.ReadInQueue(ctx, failed.Queue, f.MessageID)
	if err != nil {
		return err
	}
	if retry != nil && ident.IsSecondPayload(retry.AsCopy(), failed.AsCopy()) {
		return errCountOfOtherMessage
	}
	return nil
}

// brokerFailure returns what Fail knows about the message of f, if it came directly from a broker and has failed.
// Otherwise, or if the content is unknown, it returns nil.
func brokerFailure(ctx context.Context, f delivery.Failure, o record.Options) *record.Record {
	key := inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID, Tenant: o.Tenant, Digest: o.Digest}
	if o.CountsInAdvance || rowclaim.OfMessage(ctx, key) != nil {
		return nil
	}
	if o.BrokerMessage != nil {
		return record.New(*o.BrokerMessage, o)
	}
	if key.Digest == 0 {
		return nil
	}

	r := record.New(delivery.Postponed{Key: key}, o)
	r.LacksPayload = true
	return r
}

// errCountOfOtherMessage rolls back a count under an ID whose retry is a different message, which must not lose an
// attempt. Fail then returns firstAttempt.
var errCountOfOtherMessage = errors.New("inboxstore: the failure count belongs to a different message")

const firstAttempt = 1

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
