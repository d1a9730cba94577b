package activity

import (
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A rejection is a publish failure that is attributed to the message, and the outbox row stores its error. Other
// failures, such as an unavailable broker, do not count as rejections. This file keeps their errors in a separate
// table, so that the list of failures can show operators why those messages are not published.

const publishErrorsFile = "outbox_errors.sql"

// A PublishError is a failed attempt to publish an outbox row that did not count as a rejection.
type PublishError struct {
	Seq     int64  `json:"seq"`
	Attempt int    `json:"attempt"`
	Error   string `json:"error"`
}

// PublishErrors stores the last [PublishError] of each outbox row. An error is obsolete once its row
// is published, rejected or deleted.
type PublishErrors struct {
	feature *optional.Feature
	sweeper optional.Sweeper
}

// NewPublishErrors returns the table in the database of work. It does not query the database.
func NewPublishErrors(work *uow.UnitOfWork) *PublishErrors {
	return &PublishErrors{feature: optional.New(work, publishErrorsFile)}
}

// Record stores errs, each in place of its row's previous error. It skips the errors that are already obsolete. errs
// must be in sequence order, so that concurrent writers cannot deadlock.
func (p *PublishErrors) Record(ctx context.Context, errs []PublishError) error {
	// If the database's encoding cannot represent an error's text, RetryEscaped calls the function again, with an
	// escape that rewrites such text. In the first call, escape changes nothing. The clone keeps the caller's errors
	// unchanged.
	return storage.RetryEscaped(func(escape func(string) string) error {
		errs := slices.Clone(errs)
		for i := range errs {
			errs[i].Error = escape(errs[i].Error)
		}
		return p.exec(ctx, "record", errs)
	})
}

// DeleteObsoleteOf deletes the obsolete errors among those of the given rows. A missing table is not an error.
//
// An erasure calls it for the rows that it has erased, because an error's text can contain their data.
func (p *PublishErrors) DeleteObsoleteOf(ctx context.Context, seqs []int64) error {
	if len(seqs) == 0 {
		return nil
	}
	return optional.IgnoreUnsupported(p.exec(ctx, "purge", seqs))
}

// DeleteAllObsolete deletes all obsolete errors. Unlike Purge, it reads the whole table, and uses the transaction of ctx.
// A missing table is not an error.
//
// An erasure needs it in addition to DeleteObsoleteOf. When an outbox row is discarded or requeued, its error stays
// under the old row number. A later erasure of that message does not find that number, although the error's text can
// contain the message's data.
func (p *PublishErrors) DeleteAllObsolete(ctx context.Context) error {
	const page = 1000

	var after int64
	for {
		// The statement sweep returns, in order, a page of the row numbers above after, and whether the error of each
		// is obsolete.
		var obsolete []int64
		scanSeq := func(scan sqlrun.Scan) (seq int64, err error) {
			var isObsolete bool
			if err := scan(&seq, &isObsolete); err != nil {
				return seq, err
			}

			if isObsolete {
				obsolete = append(obsolete, seq)
			}
			return seq, nil
		}

		seqs, err := optional.Query(ctx, p.feature, "sweep", []any{after, page}, scanSeq)
		if err != nil {
			return optional.IgnoreUnsupported(err)
		}

		if err := p.DeleteObsoleteOf(ctx, obsolete); err != nil {
			return optional.IgnoreUnsupported(err)
		}

		if len(seqs) < page {
			return nil
		}

		after = seqs[page-1]
	}
}

// exec runs a statement whose only argument is values, as JSON. The statement record inserts or replaces the given
// errors, and purge deletes the obsolete errors of the given row numbers.
func (p *PublishErrors) exec(ctx context.Context, statement string, values any) error {
	return p.feature.Exec(ctx, statement, []any{sqlrun.JSON(values)}, uow.At(sql.LevelReadCommitted))
}

// Purge examines the next page of errors, and deletes the obsolete ones. The outbox calls it after each chunk of its
// own purge. chunk is the size of that chunk, from which the page size follows. last is true after the purge's final
// chunk; see [optional.Sweeper.Sweep].
func (p *PublishErrors) Purge(ctx context.Context, chunk int, last bool) error {
	return p.sweeper.Sweep(ctx, p.feature, chunk, last)
}

// AddTo returns found, the failure groups that the outbox has built from its own rows, with this table's errors added.
// It writes nothing. It examines the errors of the newest rows, up to limit, and includes those that are not obsolete
// and for which include returns true. include also receives the database's time. A missing table is not an error.
func (p *PublishErrors) AddTo(
	ctx context.Context,
	found inbox.Failures,
	limit int,
	include func(f fingerprint.Failure, now time.Time) bool,
) (inbox.Failures, error) {
	// The statement read returns the errors that are not obsolete, each with its outbox row's topic and message ID.
	// Every row ends with the same two values: the database's time, and the number of errors that the statement has
	// examined. That number includes obsolete errors, so only it shows whether the limit was reached.
	var now storage.Time
	var examined int

	scanFailure := func(scan sqlrun.Scan) (f fingerprint.Failure, err error) {
		var first, last storage.Time
		err = scan(&f.Seq, &f.Topic, &f.MessageID, &f.Error, &first, &last, &now, &examined)
		f.First = first.UTC()
		f.Last = last.UTC()
		return f, err
	}

	failures, err := optional.QuerySmallTable(ctx, p.feature, "read", []any{limit}, scanFailure)
	if err != nil {
		return found, optional.IgnoreUnsupported(err)
	}

	var groups fingerprint.Groups
	for _, f := range failures {
		if include(f, now.UTC()) {
			groups.Add(f)
		}
	}

	added := inbox.Failures{MoreFailing: examined >= limit}
	found.Groups = slices.Clone(found.Groups) // the caller's slice must not change
	for _, g := range groups.All() {
		g.Uncounted = g.Failing // no error in this table has counted as a rejection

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
