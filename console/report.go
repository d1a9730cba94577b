package console

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
)

// This file gathers the data of the overview, which summary.go also uses to find problems.
//
// A failure group is a set of failed messages with similar errors. An overrun is a message that is still running
// after HandleTimeout. In rows and maps, the outbox has the empty consumer name.

// overviewData holds the data of the overview.
type overviewData struct {
	sample                        sample
	failures                      failureGroups
	failuresUnread                bool // the query of the failure groups timed out
	pausedConsumers, pausedTopics pausesView
	activity                      activityView
	routers                       routersView
	rowSecurity                   rowSecurityView
	rows                          []consumerRow // worst first
}

// consumerRow is the overview's row for one consumer or for the outbox.
type consumerRow struct {
	messageCounts
	Process    summary.Process
	Activity   activityRow
	Overruns   limitedCount
	pauses     int64         // 1 for a paused consumer; for the outbox, the number of its pauses
	backlogAge time.Duration // like Oldest, without the messages that a pause or a throttling limit holds

	Unpublished publishFailures // only for the outbox
}

// maxBacklogAge is how long a pending message may be due before the overview raises an alert. It equals the threshold
// in docs/monitoring/alerts.yml.
const maxBacklogAge = time.Minute

// Late reports whether a pending message that no pause or limit holds has been due for too long.
func (r consumerRow) Late() bool { return r.backlogAge > maxBacklogAge }

// Quiet reports whether the row has no known unfinished or dead messages, and no problem with its process. The
// overview styles such a row differently.
func (r consumerRow) Quiet() bool {
	messages := r.Dead.N + r.Retrying.N + r.Pending.N + r.Scheduled.N + r.Running.N + r.Overruns.N
	return messages == 0 && !r.Process.Expired && !r.Process.TimingOut
}

// publishFailures describes the outbox messages that fail to publish without using up attempts, because the broker is
// unavailable or the error is unclassified. The lists show them as pending or scheduled, so the overview reports
// them separately.
type publishFailures struct {
	limitedCount
	cause string // the error of the largest group
}

// countPublishFailures counts the outbox messages that fail to publish without using up attempts, which the failure
// groups call Uncounted. It omits paused topics, because their messages are not attempted.
func (r overviewData) countPublishFailures() (u publishFailures) {
	largest := 0
	for _, g := range r.failures.outbox.Groups {
		if r.pausedTopics.pausesTopic(g.Topic) {
			continue
		}

		u.N += int64(g.Uncounted)
		if g.Uncounted > largest {
			largest = g.Uncounted
			u.cause = g.Error
		}
	}

	u.More = r.failures.outbox.MoreFailing
	return u
}

// processUnknown reports whether no router's heartbeat, live or expired, accounts for the consumer.
func (r consumerRow) processUnknown() bool {
	return r.Consumer != "" && r.Process.Live == 0 && !r.Process.Expired
}

// readOverview gathers the overview's data concurrently, from caches that it refreshes as needed. Reading the counts
// also starts or extends the background sampling. span is the period of the activity.
//
// It fails if the counts cannot be read, if the query of the failure groups returns an error other than a timeout, or
// if any table or privilege is missing. Otherwise a part that fails is marked as unread, so that the rest can be shown.
func (c *console) readOverview(ctx context.Context, span activityRange) (r overviewData, err error) {
	failuresDone := runInBackground(func() (err error) {
		r.failures, err = c.sampler.currentFailures(ctx, c.intervals.overviewFailuresTTL(c.inbox))
		return err
	})

	activityDone := runInBackground(func() (err error) {
		r.activity, err = c.sampler.activity.readView(ctx, span, c)
		return err
	})

	otherPartsDone := runInBackground(func() (err error) {
		r.pausedConsumers, err = c.readPauses(ctx, c.inbox)
		if err != nil {
			return err
		}

		r.pausedTopics, err = c.readPauses(ctx, c.outbox)
		if err != nil {
			return err
		}

		r.routers, err = c.readRouters(ctx)
		if err != nil {
			return err
		}

		r.rowSecurity = c.readRowSecurity(ctx)
		return nil
	})

	r.sample, err = c.sampler.sampleForRequest(ctx, c.intervals.countsTTL)

	// The goroutines write to r, so wait for all of them before returning, even after an error.
	err = errors.Join(err, <-otherPartsDone)
	failuresErr := <-failuresDone
	activityErr := <-activityDone

	failuresQueryFailed := failuresErr != nil && !timedOut(ctx, failuresErr)
	if err != nil || failuresQueryFailed {
		return overviewData{}, errors.Join(err, failuresErr)
	}
	if activityErr != nil {
		if err := c.failOrLog(ctx, activityErr); err != nil {
			return overviewData{}, err
		}
	}

	r.failuresUnread = failuresErr != nil
	r.activity.Range = span
	r.activity.Ranges = activityRanges
	r.activity.Unread = activityErr != nil

	// Derive from the routers' heartbeats whether each consumer has a live process.
	var processes map[string]summary.Process
	if c.inbox != nil {
		lastActive := func(name string) time.Time { return r.activity.byName[name].unclampedLastActive }
		processes = summary.Processes(r.routers.heartbeats, lastActive)
	}

	r.rows = r.consumerRows(processes)

	// The outbox's row has no consumer, and its alerts need further queries.
	outboxIndex := slices.IndexFunc(r.rows, func(row consumerRow) bool { return row.Consumer == "" })
	if outboxIndex >= 0 && c.outbox != nil {
		row := &r.rows[outboxIndex]
		row.Process = c.forwarderProcess(ctx, r.routers.heartbeats, row.Activity.unclampedLastActive)
		row.backlogAge = c.unpausedBacklog(ctx, row.Oldest, r.pausedTopics)
		row.Unpublished = r.countPublishFailures()
	}

	slices.SortStableFunc(r.rows, worstFirst)
	return r, nil
}

// age returns the age of the oldest cached counts, failures, pauses or heartbeats.
func (r overviewData) age() time.Duration {
	return max(
		ageOf(r.sample.countsReadAt),
		ageOf(r.failures.readAt),
		ageOf(r.pausedConsumers.readAt),
		ageOf(r.pausedTopics.readAt),
		ageOf(r.routers.readAt),
	)
}

// hasRetrying reports whether any row counts retrying messages. The failure groups can lack
// them, because the groups are cached for longer than the counts.
func (r overviewData) hasRetrying() bool {
	return slices.ContainsFunc(r.rows, func(row consumerRow) bool { return row.Retrying.N > 0 })
}

// consumerRows returns a row for each name that has messages, failures, a pause, activity or a heartbeat.
func (r overviewData) consumerRows(processes map[string]summary.Process) (rows []consumerRow) {
	all := map[string]messageCounts{}
	for name := range processes {
		all[name] = messageCounts{Consumer: name}
	}

	for name := range r.activity.byName {
		all[name] = messageCounts{Consumer: name}
	}

	for _, o := range r.routers.overruns.list {
		all[o.Consumer] = messageCounts{Consumer: o.Consumer}
	}

	// The sampled counts come last, so that they replace the empty entries above.
	for _, s := range withPausedConsumers(r.sample.counts, r.pausedConsumers) {
		all[s.Consumer] = s
	}

	for _, s := range withFailureCounts(slices.Collect(maps.Values(all)), r.failures, !r.failuresUnread) {
		row := consumerRow{
			messageCounts: s,
			Process:       processes[s.Consumer],
			Activity:      r.activity.byName[s.Consumer],
			Overruns:      r.routers.overruns.count(s.Consumer),
			backlogAge:    s.Oldest,
		}

		// Messages that wait for a pause or a limit do not count as a backlog. A paused consumer is reported only
		// as paused, even if it has recently reached a limit. In the outbox, a pause may hold only some topics, so
		// readOverview corrects that backlog with a query.
		switch {
		case s.Consumer == "":
			row.pauses = int64(len(r.pausedTopics.List))
		case r.pausedConsumers.Of(s.Consumer) != nil:
			row.pauses = 1
			row.backlogAge = 0
			row.Throttle = nil
		case s.Throttle != nil:
			row.backlogAge = 0
		}

		rows = append(rows, row)
	}

	return rows
}

// worstFirst orders rows by their most severe problem. It ranks the problems in the order in which summary.go lists
// them.
func worstFirst(a, b consumerRow) int {
	severity := func(r consumerRow) []int64 {
		var expired, timingOut, late int64
		if r.Process.Expired {
			expired = 1
		}
		if r.Process.TimingOut {
			timingOut = 1
		}
		if r.Late() {
			late = int64(r.backlogAge)
		}

		return []int64{expired, r.Unpublished.N, r.Overruns.N, timingOut, r.Dead.N, late, r.Retrying.N, r.pauses}
	}

	// The first difference decides. b comes first, so that the higher severity sorts first.
	return slices.Compare(severity(b), severity(a))
}

// overviewGroups is the number of failure groups on the overview.
const overviewGroups = 5

// newestFailures returns the groups whose first failure is the most recent, so that a large old group does not hide a
// new one. It also returns the number of all groups.
func (r overviewData) newestFailures() (newest inbox.Failures, total int) {
	newest = r.failures.all()
	total = len(newest.Groups)

	slices.SortStableFunc(newest.Groups, func(a, b inbox.FailureGroup) int {
		return cmp.Or(b.First.Compare(a.First), b.Last.Compare(a.Last))
	})
	newest.Groups = newest.Groups[:min(total, overviewGroups)]

	return newest, total
}
