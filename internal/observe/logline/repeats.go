package logline

import (
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
)

// During an outage, every delivery fails with nearly the same error, which would flood the log. This file groups
// similar lines, logs the first few of each group, and then replaces the rest with one periodic summary: the latest
// line, with a count.

const (
	// maxLoggedPerGroup is how many lines of one group are logged before the group is summarized.
	maxLoggedPerGroup = 10
	// summaryPeriod is the time between two summaries. A group ends when a period passes in which no line had to wait
	// for a summary. The next similar line then starts a new group.
	summaryPeriod = 10 * time.Second
	// maxGroups limits the groups of distinct errors. Further errors form one group per event and consumer.
	maxGroups = 100
)

// repeats summarizes the lines that an outage would log for every message.
//
// # Repeated errors
//
// Events that can recur for every message or retry are grouped by consumer, topic and error.
// Errors that differ only in numbers and IDs are similar. After 10 similar lines in 10 seconds,
// further lines are logged at debug level. The latest of them is then logged every 10 seconds, with
// the number of lines that it represents in the field "count". It is also logged at shutdown.
// Beyond 100 groups, all further errors of an event and consumer form one group.
//
// The lines of dead messages are never summarized. A plain Watermill router also logs its own line for
// each nacked delivery.
type repeats struct {
	mu     sync.Mutex
	groups map[groupKey]*repeatGroup
}

// groupKey identifies the log lines that count as repeats of each other.
type groupKey struct{ event, consumer, topic, errorFingerprint string }

// repeatGroup counts the similar lines that have one groupKey.
type repeatGroup struct {
	periodEnd time.Time // the end of the period
	logged    int       // lines that were logged individually, up to maxLoggedPerGroup

	// These fields are set while lines wait for their summary.
	deferredCount int             // the number of those lines
	logSummary    func(count int) // logs the latest of them as the summary
	timer         *time.Timer     // calls summarize at the end of the period
}

// Summarizing returns a logger for which [Error.LogRepeating] summarizes repeats. The loggers that are
// derived from it share its counts.
func Summarizing(logger watermill.LoggerAdapter) watermill.LoggerAdapter {
	l, ok := logger.(policyLogger)
	if !ok {
		l.LoggerAdapter = logger
	}
	if l.repeats == nil {
		l.repeats = new(repeats)
	}
	return l
}

// Flush logs the summaries that are not due yet.
//
// It also resets all groups. The owner of the logger calls it at shutdown, so that the last counts are not lost.
func Flush(logger watermill.LoggerAdapter) {
	r := repeatsOf(logger)
	if r == nil {
		return
	}

	r.mu.Lock()
	groups := r.groups
	r.groups = nil
	r.mu.Unlock()

	for _, g := range groups {
		r.summarize(g)
	}
}

// repeatsOf returns the counts that logger carries, or nil if it does not come from [Summarizing].
func repeatsOf(logger watermill.LoggerAdapter) *repeats {
	l, _ := logger.(policyLogger)
	return l.repeats
}

// LogRepeating is like Log, for a line that an outage can cause for every message; see [Summarizing].
func (l Error) LogRepeating(logger watermill.LoggerAdapter, err error, fields watermill.LogFields) {
	logRepeating(logger, l.Message, err, line(l).withFixedFields(fields))
}

// LogRepeating is like [Error.LogRepeating]. An Info line has no error, so cause takes its place in grouping similar
// lines. cause itself is not logged.
func (l Info) LogRepeating(logger watermill.LoggerAdapter, cause error, fields watermill.LogFields) {
	line(l).logRepeating(logger, cause, fields, l.Log)
}

// LogRepeating is like [Info.LogRepeating].
func (l Caution) LogRepeating(logger watermill.LoggerAdapter, cause error, fields watermill.LogFields) {
	line(l).logRepeating(logger, cause, fields, l.Log)
}

// logRepeating writes l with log, or at debug level if a summary will represent it.
func (l line) logRepeating(
	logger watermill.LoggerAdapter, cause error, fields watermill.LogFields,
	log func(watermill.LoggerAdapter, watermill.LogFields),
) {
	summary := func(count int) {
		log(logger, fields.Add(watermill.LogFields{"count": count}))
	}

	if repeatsOf(logger).logNowOrDefer(l.Event, cause, fields, summary) {
		log(logger, fields)
	} else {
		Debug(l).Log(logger, fields)
	}
}

// logRepeating logs a line at error level, or at debug level if a summary will represent it.
func logRepeating(logger watermill.LoggerAdapter, message string, err error, fields watermill.LogFields) {
	// Grouping costs time, which is wasted on a logger that discards errors.
	if _, silent := withoutPolicy(logger).(watermill.NopLogger); silent {
		return
	}

	write := func(fields watermill.LogFields) {
		withoutPolicy(logger).Error(message, escapeError(logger, err), escapeFields(logger, fields))
	}
	summary := func(count int) {
		write(fields.Add(watermill.LogFields{"count": count}))
	}

	if repeatsOf(logger).logNowOrDefer(message, err, fields, summary) {
		write(fields)
	} else {
		logAsDebug(logger, message, err, fields)
	}
}

// logAsDebug writes an error line at debug level. That level takes no error, so err becomes the field "error".
func logAsDebug(logger watermill.LoggerAdapter, message string, err error, fields watermill.LogFields) {
	withoutPolicy(logger).Debug(message, escapeFields(logger, fields.Add(watermill.LogFields{"error": fmt.Sprint(err)})))
}

// logNowOrDefer counts a line in its group, and reports whether the caller should log it now at its usual level. If
// not, it stores the function summary, and starts the group's timer unless it is running. At the end of the period, the
// timer calls the summary of the latest such line. If r is nil, every line is logged now.
//
// event identifies the kind of line. logRepeating passes the line's text instead of an event name, because Watermill's
// own lines have none.
func (r *repeats) logNowOrDefer(event string, err error, fields watermill.LogFields, summary func(count int)) bool {
	if r == nil {
		return true
	}

	// The fingerprint ignores the numbers and IDs in the error, which differ between messages with the same problem.
	key := groupKey{event: event, errorFingerprint: fingerprint.Text(fmt.Sprint(err))}
	now := time.Now()
	key.consumer, _ = fields["consumer"].(string)
	key.topic, _ = fields["topic"].(string)

	r.mu.Lock()
	defer r.mu.Unlock()

	g := r.currentGroup(key, now)
	if g.logged < maxLoggedPerGroup {
		g.logged++
		return true
	}

	g.deferredCount++
	g.logSummary = summary

	if g.timer == nil {
		g.timer = time.AfterFunc(g.periodEnd.Sub(now), func() { r.summarize(g) })
	}

	return false
}

// currentGroup returns the group of key. It starts a new group if there is none or the previous one has ended, and
// may delete other ended groups to make room. The caller holds r.mu.
func (r *repeats) currentGroup(key groupKey, now time.Time) *repeatGroup {
	ended := func(_ groupKey, g *repeatGroup) bool {
		return g.deferredCount == 0 && !now.Before(g.periodEnd)
	}

	// A new group needs room. If removing the ended groups makes none, the line joins the one group
	// that all further errors of its event and consumer share.
	if r.groups[key] == nil && len(r.groups) >= maxGroups {
		maps.DeleteFunc(r.groups, ended)
		if len(r.groups) >= maxGroups {
			key.topic = ""
			key.errorFingerprint = ""
		}
	}

	if g := r.groups[key]; g != nil && !ended(key, g) {
		return g
	}

	if r.groups == nil {
		r.groups = map[groupKey]*repeatGroup{}
	}

	r.groups[key] = &repeatGroup{periodEnd: now.Add(summaryPeriod)}
	return r.groups[key]
}

// summarize logs one summary for the lines that wait in g, if any, and starts the next period of g. It leaves g.logged
// unchanged, so a continuing outage logs only summaries.
func (r *repeats) summarize(g *repeatGroup) {
	r.mu.Lock()
	count := g.deferredCount
	latest := g.logSummary

	if g.timer != nil {
		g.timer.Stop()
	}

	g.periodEnd = time.Now().Add(summaryPeriod)
	g.deferredCount = 0
	g.logSummary = nil
	g.timer = nil
	r.mu.Unlock()

	// The application's logger is called without the lock, because it can be slow.
	if count > 0 {
		latest(count)
	}
}
