package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Fail records a failed delivery and returns the message's total number of failed deliveries. If
// f.Counted is set, the delivery was already counted in advance, before the handler ran, and only
// the error is recorded.
//
// Fail records nothing and returns [inbox.ErrInFlight] if the message has been erased.
//
// Fail uses a separate transaction, because the handler's transaction is rolled back. It does not
// wait for running handlers, only for concurrent updates of the same message's failure count.
func (s *Store) Fail(ctx context.Context, f inbox.Failure) (attempts int, err error) {
	if err := (inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}).Validate(); err != nil {
		return 0, err
	}
	opts := optionsOf(ctx)
	err = s.write(ctx, func(ctx context.Context, text textFunc) (err error) {
		if attempts, err = s.fail(ctx, f, opts, text); err != nil {
			return err
		}
		return s.recordAttempt(ctx, inbox.Key{Consumer: f.Consumer, MessageID: f.MessageID}, f.Error, attempts, opts, text)
	}, s.failOptions()...)
	if err != nil {
		return 0, fmt.Errorf("inboxstore: count failure: %w", err)
	}
	return attempts, nil
}

// fail implements Fail in the transaction of ctx.
func (s *Store) fail(ctx context.Context, f inbox.Failure, opts callOptions, text func(string) string) (attempts int, err error) {
	defer func() {
		if err == nil {
			err = s.requireUnerased(ctx, f.Consumer, f.MessageID, opts)
		}
	}()
	record := func(increment int) (attempts int, err error) {
		_, err = s.row(ctx, "fail", []any{
			f.Consumer, f.MessageID, text(inbox.Clean(f.Topic, inbox.MaxID)), text(inbox.Clean(f.Error, MaxErrorLength)), increment,
		}, &attempts)
		return attempts, err
	}
	excused, err := s.isExcused(ctx, f, opts, record)
	if excused && f.Counted {
		_, err = s.exec(ctx, "uncount", f.Consumer, f.MessageID)
	}
	if err != nil {
		return 0, err
	}
	increment := 1
	if f.Counted || excused {
		increment = 0
	}
	if attempts, err = record(increment); err == nil && mayLeaveBacklog(ctx, f, opts) {
		err = s.leaveBacklog(ctx, f.Consumer, f.MessageID)
	}
	return attempts, err
}

// isExcused reports whether the current failure came too soon after the message's first failure to
// count as an attempt. opts.Grace and opts.Earliest define how soon that is. isExcused calls
// record(0), which returns the attempt count without incrementing it.
func (s *Store) isExcused(ctx context.Context, f inbox.Failure, opts callOptions, record func(increment int) (int, error)) (bool, error) {
	if opts.Grace <= 0 && opts.Earliest == nil || !s.hasLifecycle() {
		return false, nil
	}
	var age int64
	if found, err := s.row(ctx, "failing_for", []any{f.Consumer, f.MessageID}, &age); err != nil || !found {
		return false, err
	}
	period := opts.Grace
	if opts.Earliest != nil {
		attempts, err := record(0)
		if err != nil {
			return false, err
		}
		period = max(period, opts.Earliest(attempts))
	}
	return microseconds(age) < period, nil
}

// Uncount decrements the failure count of a message. A caller can count a delivery as failed in
// advance, with [Store.Fail], so that a crash counts as an attempt. Uncount undoes that if the
// delivery was then interrupted or deferred instead of failing.
func (s *Store) Uncount(ctx context.Context, consumer, messageID string) error {
	err := s.own(ctx, func(ctx context.Context) error {
		n, err := s.exec(ctx, "uncount", consumer, messageID)
		if err == nil && n == 0 {
			_, err = s.exec(ctx, "uncount_last", consumer, messageID)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("inboxstore: decrement failure count: %w", err)
	}
	return nil
}

// Forget resets the failure count of a message and deletes its last error.
func (s *Store) Forget(ctx context.Context, consumer, messageID string) error {
	err := s.own(ctx, func(ctx context.Context) error {
		_, err := s.exec(ctx, "forget", consumer, messageID)
		return err
	})
	if err != nil {
		return fmt.Errorf("inboxstore: reset failure count: %w", err)
	}
	return nil
}

// Failing describes a retrying message: it has failed deliveries and is neither processed nor dead.
type Failing struct {
	Consumer, MessageID, Topic string
	// Attempts is the number of failed deliveries.
	Attempts int
	// LastError is the error of the last failed delivery.
	LastError string
	// FirstFailedAt and LastFailedAt are the times of the first and last failure, by the database's
	// clock. The end of a pause moves FirstFailedAt forward by the length of the pause, at most to
	// LastFailedAt.
	FirstFailedAt, LastFailedAt time.Time
}

// Failing lists retrying messages, most recent failure first. Unlike [Store.ListWaiting], it
// includes messages that are retried through the broker's redelivery. [DeadFilter.After] is
// ignored.
func (s *Store) Failing(ctx context.Context, filter DeadFilter) (found []Failing, err error) {
	if err := errors.Join(filter.prepare(), s.Validate()); err != nil {
		return nil, err
	}
	err = s.read(ctx, func(ctx context.Context) error {
		found = nil
		part, limit := filter.Error, filter.Limit
		if filter.Group != "" {
			part, limit = cmp.Or(part, fingerprint.Literal(filter.Group)), outboxstore.FailuresRead
		}
		args := []any{filter.Consumer, filter.Topic, part, filter.Age.Microseconds(), limit}
		return s.each(ctx, "failures", args, func(scan func(...any) error) error {
			f, err := scanFailing(scan)
			if len(found) < filter.Limit && (filter.Group == "" || fingerprint.Matches(filter.Group, f.LastError)) {
				found = append(found, f)
			}
			return err
		})
	})
	if err != nil {
		return nil, fmt.Errorf("inboxstore: list failures: %w", err)
	}
	return found, nil
}

func scanFailing(scan func(...any) error) (f Failing, err error) {
	var first, last int64
	err = scan(&f.Consumer, &f.MessageID, &f.Topic, &f.Attempts, &f.LastError, &first, &last)
	f.FirstFailedAt, f.LastFailedAt = time.UnixMicro(min(first, last)).UTC(), time.UnixMicro(last).UTC()
	return f, err
}
