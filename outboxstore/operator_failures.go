package outboxstore

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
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

// FailureGroups groups dead and retrying messages by topic and error. Errors that differ only in numbers, IDs and
// e-mail addresses belong to the same group, unless their status codes differ. Only the Topic, Error, Group and Age
// fields of filter are used, and its Tenant must be empty.
//
// The time of a retrying message's last rejection is not stored. FailureGroups uses the message's
// due time instead, or the current time if that is earlier.
//
// The groups include messages whose errors did not count as rejections, for example because the broker is
// unavailable; see [inbox.FailureGroup.Uncounted].
//
// To list, requeue or discard the other messages of a group, set [Filter.Topic] to the group's Topic
// and [Filter.Group] to its Error.
func (s *Store) FailureGroups(ctx context.Context, filter Filter) (found inbox.Failures, err error) {
	if err := errors.Join(filter.setDefaultsAndValidate(), filter.rejectTenant(), s.Validate()); err != nil {
		return found, err
	}
	return s.operator.failureGroups(ctx, filter)
}

// rejectTenant returns an error if f has a tenant. Failure groups cover all tenants, and a caller that asks for one
// must not get the errors of the others.
func (f Filter) rejectTenant() error {
	if f.Tenant == "" {
		return nil
	}
	return errors.New("outboxstore: Filter.Tenant must be empty, because failure groups cover all tenants; " +
		"use List for a tenant's messages")
}

// failureGroups groups the failures of two kinds of rows: those that were rejected, and those with an uncounted error,
// which is a publish error that did not count as a rejection. It only reads, and never uses the transaction of ctx.
//
// filter.Group is a group's pattern: its error text with placeholders for the variable parts.
func (o *sqlOperator) failureGroups(ctx context.Context, filter Filter) (found inbox.Failures, err error) {
	// The database can search only for one substring. Without filter.Error, give it a fixed part of the pattern, and
	// match the whole pattern in Go below.
	errorPart := cmp.Or(filter.Error, fingerprint.Literal(filter.Group))

	// The statement applies the row limit before the filters, so a filtered call must examine more rows to find its
	// matches.
	maxRows := FailuresRead
	if filter.Topic != "" || errorPart != "" {
		maxRows = FailuresSearched
	}

	anyRowClaimed := false // some unfinished row has been claimed, so its publication may have failed
	err = o.db.InReadTx(ctx, func(ctx context.Context) error {
		// The transaction may be retried, so discard the results of an earlier try.
		found = inbox.Failures{}
		var groups fingerprint.Groups

		args := []any{filter.Topic, errorPart, filter.Age.Microseconds(), maxRows}
		err := o.db.Each(ctx, "list_publish_errors", args, func(scan sqlrun.Scan) error {
			var f fingerprint.Failure
			var text *string
			var since storage.Time
			err := scan(&f.Seq, &f.Topic, &f.MessageID, &text, &f.Dead, &since)

			// A row stores only one time: when it became dead, or else its due time.
			f.First = since.UTC()
			f.Last = since.UTC()

			// The statement "list_publish_errors" returns the dead and retrying rows with their last errors. It adds up
			// to three rows without an error text, which are flags instead of failures:
			//
			//   - A row with the sequence number 1 means that some unfinished row has been claimed.
			//   - A dead row means that the statement has examined maxRows dead rows, so there may be more.
			//   - Any other row means the same for the unfinished rows.
			const anyRowClaimedSeq = 1
			switch {
			case text == nil && f.Seq == anyRowClaimedSeq:
				anyRowClaimed = true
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

	// Only a row that has been claimed can have an uncounted error, so skip that query if there is no such row. With
	// MoreFailing, such a row may be among those that were not examined.
	mayHaveUncounted := anyRowClaimed || found.MoreFailing
	if !mayHaveUncounted {
		return found, nil
	}

	found, err = o.publishErrors.AddTo(uow.Detach(ctx), found, maxRows, filter.selectsFailure)
	return found, wrap("failure groups", err)
}

// selectsFailure reports whether an uncounted publish error matches the Topic, Error, Group and Age of f. The statement
// that reads those errors takes no filters, so they are applied here. now is the database's time.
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
