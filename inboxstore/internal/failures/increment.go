package failures

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file counts failed deliveries. One transaction can count those of many messages, and the steps that every
// failure needs then take one statement for all of them.

// A Failure is a failed delivery that the store is recording.
type Failure struct {
	Consumer, MessageID string
	Options             record.Options
	Claim               *rowclaim.Claim // nil unless an inbox subscriber delivers the message
	Attempts            int             // the delivery's attempt number, which [Table.Increment] sets

	tenant, topic, cause string
	isCounted            bool               // the delivery was counted before its handler ran
	delivery             *delivery.Delivery // or nil
	failingFor           time.Duration      // since the message's first failure
}

// NewFailure returns the failure f of the delivery in ctx. key is the message's key, as far as it is known.
func NewFailure(ctx context.Context, key inbox.Key, f delivery.Failure, opts record.Options) *Failure {
	return &Failure{
		Consumer:  f.Consumer,
		MessageID: f.MessageID,
		Options:   opts,
		Claim:     rowclaim.OfMessage(ctx, key),
		tenant:    cmp.Or(key.Tenant, opts.Tenant),
		topic:     inbox.Clean(f.Topic, inbox.MaxID),
		cause:     inbox.Clean(f.Error, record.MaxErrorLength),
		isCounted: f.Counted,
		delivery:  delivery.FromContext(ctx),
	}
}

// hasOwnRow reports whether the message of f is delivered from this store's tables.
func (s *Table) hasOwnRow(f *Failure) bool { return f.Claim != nil && f.Claim.BelongsTo(s.db.Work()) }

// Increment counts failed deliveries and stores their errors, in the transaction of ctx. They must belong to different
// messages of one consumer. With [delivery.Details.Uncounted], a message's count stays unchanged, and is only read.
//
// The same transaction must then call [Table.Apply], or end the message's lease with a statement that does its work.
func (s *Table) Increment(ctx context.Context, failures []*Failure, escape inboxtx.Escape) error {
	var newAttempts, countedAttempts []*Failure
	for _, f := range failures {
		switch {
		case f.Options.Uncounted:
			count, err := s.readCount(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID})
			if err != nil {
				return err
			}
			f.Attempts = count
		case f.isCounted:
			countedAttempts = append(countedAttempts, f)
		default:
			newAttempts = append(newAttempts, f)
		}
	}

	// The counts are written first, because their row locks make concurrent deliveries of a message record their
	// failures one at a time. A delivery that is already counted only adds its error.
	if err := s.addToCounts(ctx, newAttempts, 1, escape); err != nil {
		return err
	}
	return s.addToCounts(ctx, countedAttempts, 0, escape)
}

// Apply follows [Table.Increment], and has the effects of a failure that do not depend on its count. It sets must_run
// in the rows of stored messages, and takes them out of paused backlogs. It returns [inbox.ErrInFlight] if one of the
// messages has been erased.
func (s *Table) Apply(ctx context.Context, failures []*Failure) error {
	if err := s.setMustRun(ctx, failures); err != nil {
		return err
	}
	if err := s.leaveBacklogs(ctx, failures); err != nil {
		return err
	}
	return s.requireUnerased(ctx, failures)
}

// addToCounts adds increment to the counts of the failures' messages, and sets their attempt numbers.
func (s *Table) addToCounts(ctx context.Context, failures []*Failure, increment int, escape inboxtx.Escape) error {
	if len(failures) == 0 {
		return nil
	}
	if err := s.upsertCounts(ctx, failures, increment, escape); err != nil {
		return err
	}

	for _, f := range failures {
		f.Attempts = attemptNumber(f.Options, f.Attempts)

		excused, err := s.isExcused(ctx, f)
		if err != nil {
			return err
		}
		if !excused {
			continue
		}

		f.Attempts--
		if _, err := s.db.Exec(ctx, "decrement_failure_count", f.Consumer, f.MessageID); err != nil {
			return err
		}
	}

	return nil
}

// upsertCounts adds increment to the counts of the failures' messages, and replaces their last errors. It sets Attempts
// to the new count, and failingFor.
func (s *Table) upsertCounts(ctx context.Context, failures []*Failure, increment int, escape inboxtx.Escape) error {
	type wireFailure struct {
		ID      string `json:"id"`
		Topic   string `json:"topic"`
		Error   string `json:"error"`
		MustRun int    `json:"must_run"`
	}

	list := make([]wireFailure, len(failures))
	byID := make(map[string]*Failure, len(failures))
	for i, f := range failures {
		list[i] = wireFailure{ID: f.MessageID, Topic: escape(f.topic), Error: escape(f.cause)}
		if f.Options.FailedInHandler {
			list[i].MustRun = 1
		}
		byID[f.MessageID] = f
	}

	args := []any{failures[0].Consumer, sqlrun.JSON(list), increment}
	return s.db.Each(ctx, "increment_failure_counts", args, func(scan sqlrun.Scan) error {
		var id string
		var count int
		var micros int64
		if err := scan(&id, &count, &micros); err != nil {
			return err
		}

		f := byID[id]
		if f == nil {
			return fmt.Errorf("the database has counted a failure of message %q, which has not failed", inbox.Clean(id, inbox.MaxID))
		}

		f.Attempts = count
		f.failingFor = inboxtx.Microseconds(micros)
		return nil
	})
}

// isExcused reports whether the count of f must be taken back. That applies within the message's grace period, and if
// the broker has redelivered the message before its backoff has passed. Rapid redeliveries would otherwise use up its
// attempts.
func (s *Table) isExcused(ctx context.Context, f *Failure) (bool, error) {
	period := uncountedPeriod(f.Options, f.Attempts)
	if period <= 0 {
		return false, nil
	}
	if f.failingFor < period {
		return true, nil
	}
	if f.Options.Grace <= 0 {
		return false, nil
	}

	// Deleting a pause moves the first failure forward. A timed pause ends before it is deleted, so its time may still
	// be part of failingFor.
	paused, err := s.pauses.UnreportedTime(ctx, f.Consumer, f.failingFor)
	if err != nil {
		return false, err
	}
	return f.failingFor-paused < f.Options.Grace, nil
}

// setMustRun sets must_run in the rows of the stored messages that have failed in their handlers.
func (s *Table) setMustRun(ctx context.Context, failures []*Failure) error {
	var leases []storage.Lease
	for _, f := range failures {
		if f.Options.FailedInHandler && s.hasOwnRow(f) && !f.Claim.Stored.MustRun {
			leases = append(leases, f.Claim.Lease)
		}
	}
	if len(leases) == 0 {
		return nil
	}

	_, err := s.db.Exec(ctx, "set_must_run_of_leased", inboxtx.LeaseList(leases))
	return err
}

// leaveBacklogs takes the failed messages out of their paused backlogs; see [record.Table.ClearBacklogKey]. Only a row
// of the retry queue with an ordering key can be part of one. A count in advance is no failure yet, so it leaves the
// message in its place.
func (s *Table) leaveBacklogs(ctx context.Context, failures []*Failure) error {
	for _, f := range failures {
		mayBeInBacklog := f.Claim != nil && f.Claim.InRetryQueue && f.Claim.HasOrderingKey
		if !mayBeInBacklog || f.Options.CountsInAdvance {
			continue
		}

		if err := s.records.ClearBacklogKey(ctx, f.Consumer, f.MessageID); err != nil {
			return err
		}
	}
	return nil
}

// attemptNumber returns the attempt number of a delivery whose message has the given failure count. If the delivery
// was counted before its handler ran, that earlier number is the limit, because the count may since have grown
// through other deliveries of the message.
func attemptNumber(o record.Options, count int) int {
	return min(count, cmp.Or(o.MaxReturnedCount, count))
}

// uncountedPeriod returns the period after a message's first failure in which the given attempt is not counted. That is
// the longer of the grace period and the total backoff that should have preceded the attempt. A broker that
// redelivers early would otherwise use up the attempts. The first attempt always counts.
func uncountedPeriod(o record.Options, attempt int) time.Duration {
	switch {
	case attempt <= 1:
		return 0
	case o.MinTotalBackoff == nil:
		return o.Grace
	}
	return max(o.Grace, o.MinTotalBackoff(attempt-1))
}
