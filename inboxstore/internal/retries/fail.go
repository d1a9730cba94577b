package retries

import (
	"context"
	"errors"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
)

// This file counts the failure of a message for which no retry is stored.

// Fail implements storeapi.Failures.Fail. It counts the failure and adds it to the history, in one transaction.
func (s *Transitions) Fail(ctx context.Context, f delivery.Failure, details delivery.Details) (attempts int, err error) {
	details.Uncounted = false // applies only to Postpone
	opts := record.NewOptions(ctx, details)
	failure := failures.NewFailure(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}, f, opts)

	err = s.counts.Write(ctx, failure.Claim.ScopeIn(s.db.Work()), failure)
	if errors.Is(err, errCountOfOtherMessage) {
		return firstAttempt, nil
	}
	if err != nil {
		return 0, inboxtx.Wrap("count failure", s.refreshIfAlreadyStored(ctx, opts, err))
	}

	return failure.Attempts, nil
}

// countAll counts the failures, and adds their errors to the histories.
func (s *Transitions) countAll(ctx context.Context, all []*failures.Failure, escape inboxtx.Escape) error {
	if err := s.failures.Increment(ctx, all, escape); err != nil {
		return err
	}
	if err := s.failures.Apply(ctx, all); err != nil {
		return err
	}

	for _, f := range all {
		if err := s.requireCountable(ctx, f.Options); err != nil {
			return err
		}
		if err := s.requireOwnCount(ctx, f); err != nil {
			return err
		}
	}

	return s.failures.AddAttemptsIfRunning(ctx, all, escape)
}

// requireOwnCount returns errCountOfOtherMessage if a different message is in the retry queue under the ID of f.
func (s *Transitions) requireOwnCount(ctx context.Context, f *failures.Failure) error {
	failed := brokerFailure(f)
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
func brokerFailure(f *failures.Failure) *record.Record {
	o := f.Options
	key := inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID, Tenant: o.Tenant, Digest: o.Digest}
	if o.CountsInAdvance || f.Claim != nil {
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
