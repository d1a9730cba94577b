package subscriber

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/intake"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/ordering"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/retries"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Queues holds what all subscribers of one store share.
type Queues struct {
	db        *sqlrun.Runner
	store     Store
	stored    *sqlqueue.InboxTable
	dedup     *dedup.Table
	facts     *facts.Reader
	failures  *failures.Table
	intakes   *intake.Rows
	listeners *wakeup.Listeners
	retries   *retries.Transitions
	ordering  *ordering.Keeper

	starts   *groupcommit.Writer[*start]
	expiries *expiryCounts
	pollers  pollers

	// beforePoll names the statement that sets the planner's options for the poll, or is [sqlrun.NoStatement].
	beforePoll string
}

// Store is the store whose messages are delivered.
type Store interface {
	rowclaim.Store
	pauses.Source
}

// Parts are the components on which [Queues] builds.
type Parts struct {
	Store     Store
	Stored    *sqlqueue.InboxTable
	Dedup     *dedup.Table
	Facts     *facts.Reader
	Failures  *failures.Table
	Intakes   *intake.Rows
	Listeners *wakeup.Listeners
	Retries   *retries.Transitions
	Ordering  *ordering.Keeper
	Groups    *groupcommit.Database
}

// NewQueues returns [Queues] that load their statements from files.
func NewQueues(files *sqlrun.Loader, parts Parts) *Queues {
	db := files.Load("inbox_subscriber.sql")
	s := &Queues{
		db:         db,
		store:      parts.Store,
		stored:     parts.Stored,
		dedup:      parts.Dedup,
		facts:      parts.Facts,
		failures:   parts.Failures,
		intakes:    parts.Intakes,
		listeners:  parts.Listeners,
		retries:    parts.Retries,
		ordering:   parts.Ordering,
		expiries:   newExpiries(db),
		beforePoll: db.FirstAvailable("use_indexes_to_poll"),
	}

	s.starts = groupcommit.NewWriter(parts.Groups, groupcommit.Kind[*start]{Message: (*start).message, Write: s.startAll})
	return s
}

// sharedSource has the methods of a [queue.Source] that a consumer's two queues share. Each queue adds its own Complete.
type sharedSource struct{ *sqlqueue.Queue }

// Release implements [queue.Source].
func (s sharedSource) Release(ctx context.Context, releases []queue.Release) error {
	_, err := s.Queue.Release(ctx, releases)
	return err
}

// Renew implements [queue.Source].
func (s sharedSource) Renew(ctx context.Context, leases []queue.Lease, d time.Duration) error {
	_, err := s.Queue.Renew(ctx, leases, d)
	return err
}
