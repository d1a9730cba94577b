package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const (
	// FailuresRead is the maximum number of rows of each kind, such as dead or retrying, that an
	// unfiltered FailureGroups call reads, here and in package inboxstore. The limit keeps the cost
	// independent of the number of failed messages.
	FailuresRead = 5_000
	// FailuresSearched replaces [FailuresRead] as the maximum number of rows of each kind that
	// FailureGroups reads when it filters by consumer, topic or error text.
	FailuresSearched = 25_000
)

// FailureGroups groups dead and retrying messages by topic and error. Errors that differ only in
// numbers, IDs and e-mail addresses belong to the same group, unless their status codes differ.
// Only the Topic, Error, Group and Age fields of filter
// are used.
//
// The time of a retrying message's last rejection is not stored. FailureGroups uses the message's
// due time instead, or the current time if that is earlier.
//
// With migration 8, the groups include messages whose errors did not count as rejections, for
// example because the broker is unavailable; see [inbox.FailureGroup.Uncounted].
//
// To list, requeue or discard the other messages of a group, set [Filter.Topic] to the group's Topic
// and [Filter.Group] to its Error.
func (s *Store) FailureGroups(ctx context.Context, filter Filter) (found inbox.Failures, err error) {
	if err := errors.Join(filter.prepare(), s.Validate()); err != nil {
		return found, err
	}
	return s.operator.failureGroups(ctx, filter)
}

// failureGroups groups the failures from two places: the rows that were rejected, and the separate table of publish
// errors that did not count as rejections. A group's pattern is its error text with placeholders for the variable
// parts.
func (o *sqlOperator) failureGroups(ctx context.Context, filter Filter) (found inbox.Failures, err error) {
	if !o.canGroup {
		return found, o.errNoFile("FailureGroups", "failures.sql")
	}

	// The database cannot match a group's pattern, so it searches for a fixed part of it.
	errorPart := cmp.Or(filter.Error, fingerprint.Literal(filter.Group))
	maxRows := FailuresRead
	if filter.Topic != "" || errorPart != "" {
		maxRows = FailuresSearched
	}

	attempted := false // an unfinished row has been attempted
	err = o.db.Read(ctx, func(ctx context.Context) error {
		// The transaction may be retried, so discard the results of an earlier try.
		found = inbox.Failures{}
		var groups fingerprint.Groups

		args := []any{filter.Topic, errorPart, filter.Age.Microseconds(), maxRows}
		err := o.db.Each(ctx, "refused", args, func(scan sqlrun.Scan) error {
			var f fingerprint.Failure
			var text *string
			var since storage.Time
			err := scan(&f.Seq, &f.Topic, &f.MessageID, &text, &f.Dead, &since)
			f.First = since.UTC()
			f.Last = since.UTC()

			// The statement refused returns the rejected rows, and also signals in extra rows that have no error text.
			// With the sequence number 1, such a row means that some unfinished row has been attempted. Otherwise it
			// means that the statement has reached its limit of dead or retrying rows.
			const attemptedSeq = 1
			switch {
			case text == nil && f.Seq == attemptedSeq:
				attempted = true
			case text == nil && f.Dead:
				found.MoreDead = true
			case text == nil:
				found.MoreFailing = true
			case filter.Group == "" || fingerprint.Matches(filter.Group, *text):
				f.Error = *text
				groups.Add(f)
			}

			return err
		})

		found.Groups = groups.All()
		return err
	})
	if err != nil {
		return found, wrap("failure groups", err)
	}

	// Errors that did not count as rejections are in a separate table. Only attempted rows have them.
	mayHaveUncounted := attempted || found.MoreFailing
	if !o.table.isOutbox() || !mayHaveUncounted {
		return found, nil
	}

	found, err = o.publishErrors.AddTo(uow.Detach(ctx), found, maxRows, filter.selectsFailure)
	return found, wrap("failure groups", err)
}

// selectsFailure applies the fields of f that FailureGroups uses.
//
// It filters the uncounted publish errors in Go, as the statement's arguments filter the rejected rows.
func (f Filter) selectsFailure(failure fingerprint.Failure, now time.Time) bool {
	if f.Topic != "" && f.Topic != failure.Topic {
		return false
	}
	if !strings.Contains(failure.Error, f.Error) {
		return false
	}
	if f.Group != "" && !fingerprint.Matches(f.Group, failure.Error) {
		return false
	}

	return f.Age == 0 || now.Sub(failure.Last) >= f.Age
}
