package console

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The overview's counts can suggest two problems of the outbox that are not real. An old backlog may consist only
// of paused topics, and a forwarder without a recent heartbeat may still be publishing. This file checks both
// before the summary raises an alert. It also adds publish errors to the failure groups.

// maxPublishedRows is how many of the latest rows in the published state the statement read_last_published examines. One
// is not enough, because the originals of edited messages have that state too.
const maxPublishedRows = 100

// outboxAlertQueries runs the queries that can refute an alert about the outbox. They run only while such
// an alert is raised. If a query fails, the alert remains.
type outboxAlertQueries struct {
	statements    *sqlrun.Runner          // the statements of summary.sql
	publishErrors *activity.PublishErrors // for withPublishErrors, which runs with or without an alert

	semaphore     chan struct{} // guards the following fields; unlike with a mutex, the wait can be canceled
	backlog       queryCache[topicBacklog]
	lastPublished queryCache[storage.Time]
}

func newOutboxAlertQueries(work *uow.UnitOfWork) *outboxAlertQueries {
	return &outboxAlertQueries{
		statements:    sqlrun.New(work, "summary.sql"),
		publishErrors: activity.NewPublishErrors(work),
		semaphore:     make(chan struct{}, 1),
	}
}

// topicBacklog is a row of the statement backlog. overdueMicros is how long the oldest unclaimed message of topic had
// been due at the time of the query, in microseconds. blockingTopic is the topic of the first unfinished message with
// the same ordering key, for which that message waits. Without an ordering key, blockingTopic equals topic.
type topicBacklog struct {
	topic, blockingTopic string
	overdueMicros        int64
}

// queryCache holds the rows of a query.
type queryCache[T any] struct {
	rows       []T
	expires    time.Time
	generation int // the sampler's generation before the query
}

// read returns the rows of a statement in summary.sql, and whether they could be read. It reuses the
// cached rows until they expire or a user changes something in the console.
//
// limit is the statement's only argument, the number of rows that it may examine. read stores new rows in cache, and
// logs a failure unless ctx is done.
func (cache *queryCache[T]) read(
	ctx context.Context, c *console, name string, limit int, scan func(sqlrun.Scan) (T, error),
) ([]T, bool) {
	select {
	case c.outboxAlerts.semaphore <- struct{}{}:
		defer func() { <-c.outboxAlerts.semaphore }()
	case <-ctx.Done():
		return nil, false
	}

	_, generation := c.sampler.snapshot() // each change in the console increments the generation
	if cache.generation == generation && time.Now().Before(cache.expires) {
		return cache.rows, true
	}

	// Detach keeps the query out of any transaction of the application that ctx carries.
	rows, err := sqlrun.Query(uow.Detach(ctx), c.outboxAlerts.statements, name, []any{limit}, scan)
	if err != nil {
		c.logQueryError(ctx, err)
		return nil, false
	}

	*cache = queryCache[T]{rows: rows, expires: time.Now().Add(c.intervals.detailsTTL), generation: generation}
	return rows, true
}

// unpausedBacklog returns how long the oldest outbox message that no pause holds has been due. oldest is
// that time for all messages, and is also the result if the query fails.
func (c *console) unpausedBacklog(ctx context.Context, oldest time.Duration, paused pausesView) time.Duration {
	// The query is needed only if there would be an alert, and a pause could explain it.
	if oldest <= maxBacklogAge || len(paused.List) == 0 {
		return oldest
	}

	scanBacklog := func(scan sqlrun.Scan) (b topicBacklog, err error) {
		err = scan(&b.topic, &b.blockingTopic, &b.overdueMicros)
		return b, err
	}
	topics, ok := c.outboxAlerts.backlog.read(ctx, c, "list_overdue_topics", maxCounted, scanBacklog)
	if !ok {
		return oldest
	}

	var micros int64
	for _, b := range topics {
		// A pause also holds the messages that wait behind a paused topic's message with the same ordering key.
		if !paused.pausesTopic(b.topic) && !paused.pausesTopic(b.blockingTopic) {
			micros = max(micros, b.overdueMicros)
		}
	}

	// The two ages come from separate caches, but a part of the backlog cannot be older than the whole.
	return time.Duration(min(micros, oldest.Microseconds())) * time.Microsecond
}

// pausesTopic reports whether one of the pauses, which must be those of the outbox, applies to topic.
func (v pausesView) pausesTopic(topic string) bool {
	return slices.ContainsFunc(v.List, func(p inbox.Pause) bool { return storage.OnlyTopics(p.Name).Selects(topic) })
}

// forwarderProcess returns the state of the processes that forward the outbox, such as whether their heartbeats
// have expired. active is the time of the outbox's last recorded activity. Forwarders that use RunOnce record none.
func (c *console) forwarderProcess(ctx context.Context, heartbeats []activity.Heartbeat, active time.Time) summary.Process {
	if p := summary.Forwarders(heartbeats, active); !p.Expired {
		return p
	}

	// A recently published message shows that a forwarder runs, even if it records no activity.
	scanTime := func(scan sqlrun.Scan) (at storage.Time, err error) {
		err = scan(&at)
		return at, err
	}

	// If the query fails, last is empty, and the alert remains.
	last, _ := c.outboxAlerts.lastPublished.read(ctx, c, "read_last_published", maxPublishedRows, scanTime)

	if len(last) > 0 && last[0].UTC().After(active) {
		active = last[0].UTC()
	}

	return summary.Forwarders(heartbeats, active)
}

// withPublishErrors adds to found, the outbox's failure groups, the messages whose publish errors did not count as
// rejections, as during a broker outage. It reads up to limit such messages.
// It includes only the errors that match the topic and the time range of f.
func (c *console) withPublishErrors(ctx context.Context, found inbox.Failures, f filter, limit int) (inbox.Failures, error) {
	selects := func(failure fingerprint.Failure, _ time.Time) bool {
		inTopic := f.Topic == "" || f.Topic == failure.Topic
		return inTopic && !f.Range.StartsAfter(failure.Last) && !f.Range.EndsBefore(failure.Last)
	}

	// The query stays out of any transaction of the application, but can share the page's.
	return c.outboxAlerts.publishErrors.AddTo(c.outbox.statements.DetachUnlessShared(ctx), found, limit, selects)
}
