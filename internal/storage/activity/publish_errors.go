package activity

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// PublishErrors reads the outbox's outage errors, so that the list of failures can show why those messages are not
// published. An outage error is a publish error that did not count as a rejection, for example because the broker was
// unavailable. A row has one only while it is unfinished and has no rejection.
type PublishErrors struct{ db *sqlrun.Runner }

// NewPublishErrors returns the reader for the database of work. It does not query the database.
func NewPublishErrors(work *uow.UnitOfWork) *PublishErrors {
	return &PublishErrors{db: sqlrun.New(work, "outbox.sql")}
}

// AddTo returns found, the failure groups of the outbox's rejected rows, with the outage errors added. It examines up to
// limit errors, newest first, and includes those for which include returns true. include also receives the database's time.
func (p *PublishErrors) AddTo(
	ctx context.Context,
	found inbox.Failures,
	limit int,
	include func(f fingerprint.Failure, now time.Time) bool,
) (inbox.Failures, error) {
	var now storage.Time
	scanFailure := func(scan sqlrun.Scan) (f fingerprint.Failure, err error) {
		var first, last storage.Time
		err = scan(&f.Seq, &f.Topic, &f.MessageID, &f.Error, &first, &last, &now)
		f.First = first.UTC()
		f.Last = last.UTC()
		return f, err
	}

	failures, err := sqlrun.Query(ctx, p.db, "list_outage_errors", []any{limit}, scanFailure)
	if err != nil {
		return found, err
	}

	var groups fingerprint.Groups
	for _, f := range failures {
		if include(f, now.UTC()) {
			groups.Add(f)
		}
	}

	added := inbox.Failures{MoreFailing: len(failures) >= limit}
	found.Groups = slices.Clone(found.Groups) // the caller's slice must not change
	for _, g := range groups.All() {
		g.Uncounted = g.Failing // no outage error has counted as a rejection

		// Merge g into the group with the same topic and error, if found has one. Join adds the other groups below.
		same := func(other inbox.FailureGroup) bool { return other.Topic == g.Topic && other.Error == g.Error }
		if i := slices.IndexFunc(found.Groups, same); i >= 0 {
			found.Groups[i] = mergeGroups(found.Groups[i], g)
		} else {
			added.Groups = append(added.Groups, g)
		}
	}

	return fingerprint.Join(found, added), nil
}

// mergeGroups combines two groups that have the same topic and error.
func mergeGroups(a, b inbox.FailureGroup) inbox.FailureGroup {
	// The result keeps the example of the group that failed last.
	if b.Last.After(a.Last) {
		a, b = b, a
	}

	a.Dead += b.Dead
	a.Failing += b.Failing
	a.Uncounted += b.Uncounted

	if b.First.Before(a.First) {
		a.First = b.First
	}

	return a
}
