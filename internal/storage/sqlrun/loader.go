package sqlrun

import (
	"errors"
	"maps"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A Loader creates the runners of a store's components, and collects their errors. It checks only once that the dialect
// is complete, which reads every file of a custom dialect. It is not safe for concurrent use.
type Loader struct {
	work     *uow.UnitOfWork
	planner  dialect.Queries
	setupErr error // work is invalid, or its dialect is incomplete
	fileErrs error
}

// NewLoader returns a loader for the dialect of work. It does not query the database.
func NewLoader(work *uow.UnitOfWork) *Loader {
	if err := work.Validate(); err != nil {
		return &Loader{work: work, setupErr: err}
	}

	planner, err := work.Dialect().Load("planner.sql")
	return &Loader{work: work, planner: planner, setupErr: err}
}

// Load returns a runner for the statements in files; see [New].
func (l *Loader) Load(files ...string) *Runner {
	r := &Runner{work: l.work, sql: dialect.Queries{}, err: l.setupErr}
	if r.err != nil {
		return r
	}

	r.planner.sql = l.planner
	for _, file := range files {
		queries, err := l.work.Dialect().Queries(file)
		maps.Copy(r.sql, queries)
		r.err = errors.Join(r.err, err)
	}

	l.fileErrs = errors.Join(l.fileErrs, r.err)
	return r
}

// Err returns the errors that make any of the runners unusable, or nil.
func (l *Loader) Err() error { return errors.Join(l.setupErr, l.fileErrs) }
