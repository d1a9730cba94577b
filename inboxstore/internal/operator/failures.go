package operator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Failing describes a message that has failed, and is neither processed nor dead.
// It converts to inboxstore.Failing, which describes the fields.
type Failing struct {
	Consumer, MessageID, Topic  string
	Attempts                    int
	LastError                   string
	FirstFailedAt, LastFailedAt time.Time
}

// Failing lists retrying messages from their rows in inbox_failures. SQL cannot evaluate a group's pattern, so the
// statement preselects rows by a substring of the last error, and the exact match is checked here.
func (s *Operator) Failing(ctx context.Context, filter Filter) (found []Failing, err error) {
	if err := errors.Join(filter.setDefaultsAndValidate(), filter.rejectTenant()); err != nil {
		return nil, err
	}

	err = s.db.InReadTx(ctx, func(ctx context.Context) error {
		found = nil // the transaction can be retried

		// The statement takes one substring. With a group, the exact match discards some of the rows, so the
		// statement must read more than the caller's limit.
		substring := filter.Error
		limit := filter.Limit
		if filter.Group != "" {
			substring = cmp.Or(substring, fingerprint.Literal(filter.Group))
			limit = outboxstore.FailuresRead
		}

		args := []any{filter.Consumer, filter.Topic, substring, filter.Age.Microseconds(), limit}
		return s.db.Each(ctx, "list_failures", args, func(scan sqlrun.Scan) error {
			f, err := scanFailing(scan)
			hasRoom := len(found) < filter.Limit
			if hasRoom && (filter.Group == "" || fingerprint.Matches(filter.Group, f.LastError)) {
				found = append(found, f)
			}
			return err
		})
	})
	if err != nil {
		return nil, inboxtx.Wrap("list failures", err)
	}

	return found, nil
}

// scanFailing reads a row of the statement list_failures. The end of a pause moves the time of the first failure forward,
// possibly past that of the last failure, so FirstFailedAt is limited to LastFailedAt.
func scanFailing(scan sqlrun.Scan) (f Failing, err error) {
	var first, last int64
	err = scan(&f.Consumer, &f.MessageID, &f.Topic, &f.Attempts, &f.LastError, &first, &last)
	f.FirstFailedAt = time.UnixMicro(min(first, last)).UTC()
	f.LastFailedAt = time.UnixMicro(last).UTC()
	return f, err
}

// FailureGroups reads the errors of dead and retrying messages in one transaction, and groups them. A message that
// crashes its process has no failure count, only expired leases, and counts as retrying.
func (s *Operator) FailureGroups(ctx context.Context, filter Filter) (found inbox.Failures, err error) {
	if err := errors.Join(filter.setDefaultsAndValidate(), filter.rejectTenant()); err != nil {
		return found, err
	}

	// SQL cannot evaluate a group's pattern, so the statements preselect rows by a substring. The exact match follows
	// below. Each statement reads the latest failures up to the limit and only then filters them, so a filter needs a
	// higher limit.
	substring := cmp.Or(filter.Error, fingerprint.Literal(filter.Group))
	limit := outboxstore.FailuresRead
	if filter.Consumer != "" || filter.Topic != "" || substring != "" {
		limit = outboxstore.FailuresSearched
	}
	args := []any{filter.Consumer, filter.Topic, substring, filter.Age.Microseconds(), limit}

	var dead, failing failureRows
	err = s.db.InReadTx(ctx, func(ctx context.Context) error {
		// The transaction can be retried.
		dead = failureRows{dead: true}
		failing = failureRows{}

		if err := s.db.Each(ctx, "list_dead_errors", args, dead.scan); err != nil {
			return err
		}
		return s.db.Each(ctx, "list_failing_errors", args, failing.scan)
	})
	if err != nil {
		return found, inboxtx.Wrap("failure groups", err)
	}

	var groups fingerprint.Groups
	for _, f := range slices.Concat(dead.all, latestFailures(failing.all)) {
		if filter.Group == "" || fingerprint.Matches(filter.Group, f.Error) {
			groups.Add(f)
		}
	}

	return inbox.Failures{Groups: groups.All(), MoreDead: dead.truncated, MoreFailing: failing.truncated}, nil
}

// failureRows collects the result of a statement like list_dead_errors.
type failureRows struct {
	dead      bool // the rows are dead messages, not retrying ones
	all       []fingerprint.Failure
	truncated bool // the statement has reached its limit
}

// scan adds one row. A row without an error text signals that the statement has reached its limit.
func (r *failureRows) scan(scan sqlrun.Scan) error {
	f := fingerprint.Failure{Dead: r.dead}
	var text *string
	var first, last storage.Time
	err := scan(&f.Seq, &f.Consumer, &f.Topic, &f.MessageID, &text, &first, &last)
	f.Error = inboxtx.Deref(text)
	f.First = first.UTC()
	f.Last = last.UTC()

	if text == nil {
		r.truncated = true
	} else {
		r.all = append(r.all, f)
	}

	return err
}

// latestFailures returns the latest failure of each message, most recent first. It sorts all in place.
//
// A message can appear twice, with a failure count and with expired leases, but must be counted once.
func latestFailures(all []fingerprint.Failure) []fingerprint.Failure {
	seen := make(map[[2]string]bool, len(all))
	slices.SortStableFunc(all, func(a, b fingerprint.Failure) int { return b.Last.Compare(a.Last) })

	var latest []fingerprint.Failure
	for _, f := range all {
		if key := [2]string{f.Consumer, f.MessageID}; !seen[key] {
			latest = append(latest, f)
			seen[key] = true
		}
	}

	return latest
}
