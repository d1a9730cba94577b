package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file counts the unfinished messages of each consumer and of the outbox. The sampler caches the
// result for the overview and for the tabs of the lists.
//
// Each consumer has two queues: one for accepted messages, and a retry queue for messages from a broker. The
// counts of dead and retrying messages come from another source, the failure groups, which group failed messages
// by error. withFailureCounts combines the two sources.

// messageCounts holds the message counts of one consumer or of the outbox.
type messageCounts struct {
	Consumer                  string // empty for the outbox
	Pending, Delayed, Running limitedCount
	Oldest                    time.Duration // how long the oldest pending message has been due

	// The next three fields break down Delayed, the number of messages with a future due time:
	//
	//   - Scheduled counts those that have never failed.
	//   - delayedRetrying counts those that await a retry. It omits retry queues; readDelayedBreakdowns says why.
	//   - withoutFailureRecord counts the failed ones that have no row in the table of failed deliveries.
	Scheduled                             limitedCount
	delayedRetrying, withoutFailureRecord int64

	Throttle *reachedLimit // nil unless pending messages wait for a limit

	Retrying, Dead limitedCount // from the failure groups, which are read less often
}

// State returns the list that an overview row links to: the most urgent state that has messages. If none has, it
// returns the list of finished messages, which is "published" for the outbox and "processed" for a consumer.
func (s messageCounts) State() string {
	for _, state := range []struct {
		name string
		n    int64
	}{
		{"dead", s.Dead.N},
		{"retrying", s.Retrying.N},
		{"pending", s.Pending.N},
		{"running", s.Running.N},
		{"scheduled", s.Scheduled.N},
	} {
		if state.n > 0 {
			return state.name
		}
	}

	if s.Consumer == "" {
		return "published"
	}

	return "processed"
}

// readCounts returns the counts of every consumer and of the outbox.
func (c *console) readCounts(ctx context.Context) ([]messageCounts, error) {
	found := map[*box][]messageCounts{}
	err := c.eachBox(ctx, func(ctx context.Context, b *box) (err error) {
		if b == c.inbox {
			found[b], err = c.readInboxCounts(ctx)
		} else {
			found[b], err = c.readOutboxCounts(ctx)
		}
		if err != nil {
			return err
		}

		return b.fillDelayedBreakdown(ctx, found[b])
	})
	if err != nil {
		return nil, err
	}

	return append(found[c.inbox], found[c.outbox]...), nil
}

// readInboxCounts returns the counts of each consumer, with Throttle set for those that wait for a limit. It may
// refresh the cache in c.inbox.throttles.
func (c *console) readInboxCounts(ctx context.Context) ([]messageCounts, error) {
	all, err := c.inbox.readConsumerCounts(ctx)
	if err != nil {
		return nil, err
	}

	// The counts are useful without the throttles, so an error is only logged. The backlog of a throttled consumer
	// can then raise an alert like any other.
	if err := c.inbox.throttles.setThrottles(ctx, all); err != nil {
		c.logQueryError(ctx, err)
	}

	return all, nil
}

// readOutboxCounts returns a single entry, which has the counts of all topics.
func (c *console) readOutboxCounts(ctx context.Context) ([]messageCounts, error) {
	var counts messageCounts
	err := c.outbox.QueryEach(ctx, "count_outbox_unfinished", []any{maxCounted}, func(scan func(...any) error) error {
		return counts.scanOverviewRow(scan)
	})
	if err != nil {
		return nil, err
	}

	return []messageCounts{counts}, nil
}

// delayedBreakdown breaks down the messages of one consumer, or of the outbox, that are not yet due. The
// first three counts mean the same as in [messageCounts].
type delayedBreakdown struct {
	scheduled, retrying, withoutFailureRecord int64
	rowsExamined                              int64 // all rows that were read, also those of a retry queue
}

// maxDelayedRows is the most messages that are not yet due that one count examines for each consumer.
const maxDelayedRows = 1_000

// fillDelayedBreakdown sets Scheduled, delayedRetrying and withoutFailureRecord in each entry of all. It counts how
// many of the messages with a future due time are scheduled, and how many await a retry. No index separates the two, so
// it must read the rows. To limit the cost, it reads at most maxDelayedRows rows per queue.
func (b *box) fillDelayedBreakdown(ctx context.Context, all []messageCounts) error {
	if !slices.ContainsFunc(all, func(s messageCounts) bool { return s.Delayed.N > 0 }) {
		return nil
	}

	breakdowns, err := b.readDelayedBreakdowns(ctx)
	if err != nil {
		return err
	}

	for i := range all {
		s := &all[i]
		breakdown := breakdowns[s.Consumer]

		// Scheduled is a lower bound if the read missed rows. Reading fewer rows than Delayed does not prove that:
		// Delayed comes from an earlier query, and some of its messages may have become due since. The read must also
		// have been able to reach its row limit. Pending and running messages count toward that limit, because the
		// statement scans all unfinished messages with an ordering key together.
		mayHaveReachedLimit := s.Pending.N+s.Delayed.N+s.Running.N > maxDelayedRows
		missedRows := mayHaveReachedLimit && breakdown.rowsExamined < s.Delayed.N
		s.Scheduled = limitedCount{N: breakdown.scheduled, More: s.Delayed.More || missedRows}
		s.delayedRetrying = breakdown.retrying
		s.withoutFailureRecord = breakdown.withoutFailureRecord
	}

	return nil
}

// readDelayedBreakdowns returns the breakdowns by consumer, as the database counts them. It adds up the two
// queues of each consumer.
func (b *box) readDelayedBreakdowns(ctx context.Context) (map[string]delayedBreakdown, error) {
	breakdowns := map[string]delayedBreakdown{}
	err := b.QueryEach(ctx, "count_"+b.name+"_delayed", []any{maxDelayedRows}, func(scan func(...any) error) error {
		var queue string
		var n delayedBreakdown
		if err := scan(&queue, &n.scheduled, &n.retrying, &n.withoutFailureRecord); err != nil {
			return err
		}

		n.rowsExamined = n.scheduled + n.retrying
		if rowformat.IsRetryQueue(queue) {
			// The failure groups already count the messages in a retry queue. Their count is better, because it
			// omits a message that a redelivery from the broker has processed in the meantime.
			n.retrying = 0
		}

		consumer := rowformat.Consumer(queue)
		sum := breakdowns[consumer]
		sum.scheduled += n.scheduled
		sum.retrying += n.retrying
		sum.withoutFailureRecord += n.withoutFailureRecord
		sum.rowsExamined += n.rowsExamined
		breakdowns[consumer] = sum

		return nil
	})
	return breakdowns, err
}

// scanOverviewRow reads a row of count_inbox_unfinished or count_outbox_unfinished into s. Those statements count a
// queue's unfinished messages, each count up to maxCounted, and return the due time of the oldest pending one. before
// has the destinations of the columns that precede the counts.
func (s *messageCounts) scanOverviewRow(scan func(...any) error, before ...any) error {
	var since storage.Time

	// One scan counts the messages with an ordering key for Pending, Delayed and Running together. If it reaches its
	// limit, all three are lower bounds.
	var scanWasCut bool
	if err := scan(append(before, &s.Pending.N, &s.Delayed.N, &s.Running.N, &since, &scanWasCut)...); err != nil {
		return err
	}

	s.Pending = limitedCountOf(s.Pending.N, scanWasCut)
	s.Delayed = limitedCountOf(s.Delayed.N, scanWasCut)
	s.Running = limitedCountOf(s.Running.N, scanWasCut)
	s.Oldest = ageOf(since.UTC())

	return nil
}

// readConsumerCounts returns the message counts of each inbox consumer, in no particular order.
func (b *box) readConsumerCounts(ctx context.Context) (all []messageCounts, err error) {
	byConsumer := map[string]*messageCounts{}
	err = b.QueryEach(ctx, "count_inbox_unfinished", []any{maxCounted}, func(scan func(...any) error) error {
		var queue string
		var ofQueue messageCounts
		if err := ofQueue.scanOverviewRow(scan, &queue); err != nil {
			return err
		}

		// When a user edits a dead message, the store saves the original as a processed row, under the consumer's
		// name plus a suffix. That name is no consumer, and gets no row in the overview. A real consumer's name can
		// end in the same way, so the name is skipped only if it has no unfinished messages.
		_, holdsOriginals := rowformat.OriginalOwner(queue)
		unfinished := ofQueue.Pending.N + ofQueue.Delayed.N + ofQueue.Running.N
		if holdsOriginals && unfinished == 0 {
			return nil
		}

		// The records of the hooks that run when a message becomes dead also have a name that is no consumer.
		if rowformat.IsDeadHookConsumer(queue) {
			return nil
		}

		// A consumer has two queues, whose counts are added up.
		name := rowformat.Consumer(queue)
		s := byConsumer[name]
		if s == nil {
			s = &messageCounts{Consumer: name}
			byConsumer[name] = s
		}

		s.Pending = s.Pending.plus(ofQueue.Pending)
		s.Running = s.Running.plus(ofQueue.Running)
		s.Delayed = s.Delayed.plus(ofQueue.Delayed)
		s.Oldest = max(s.Oldest, ofQueue.Oldest)

		return nil
	})
	if err != nil {
		return nil, err
	}

	for _, s := range byConsumer {
		all = append(all, *s)
	}

	return all, nil
}

// compareByConsumer orders by consumer name, with the outbox last.
func compareByConsumer(a, b messageCounts) int {
	if a.Consumer == "" || b.Consumer == "" { // the outbox's empty name would otherwise sort first
		return cmp.Compare(b.Consumer, a.Consumer)
	}
	return cmp.Compare(a.Consumer, b.Consumer)
}

// withFailureCounts returns a sorted copy of all with the retrying and dead counts filled in from found,
// which groups failed messages by error. The counts are marked as lower bounds if found reached its
// read limit, and as unknown if known is false.
func withFailureCounts(all []messageCounts, found failureGroups, known bool) []messageCounts {
	all = slices.Clone(all)

	// A consumer whose deliveries have all failed may appear only in the failure groups.
	for _, group := range found.inbox.Groups {
		if !slices.ContainsFunc(all, func(s messageCounts) bool { return s.Consumer == group.Consumer }) {
			all = append(all, messageCounts{Consumer: group.Consumer})
		}
	}

	slices.SortStableFunc(all, compareByConsumer)

	for i := range all {
		s := &all[i]
		ofBox := found.inbox
		if s.Consumer == "" {
			ofBox = found.outbox
		}

		s.Retrying = limitedCount{More: ofBox.MoreFailing, Unknown: !known}
		s.Dead = limitedCount{More: ofBox.MoreDead, Unknown: !known}
		for _, group := range ofBox.Groups {
			if group.Consumer == s.Consumer {
				// Uncounted messages failed to publish without using up an attempt, as during a broker outage. The
				// lists show them as pending or scheduled, so they do not count as retrying here either.
				s.Retrying.N += int64(group.Failing - group.Uncounted)
				s.Dead.N += int64(group.Dead)
			}
		}

		// The failure groups can miss retrying messages in two ways, which the counts from the message table correct.
		// They lack the messages without a row in the table of failed deliveries, so withoutFailureRecord is added.
		// They also stop at their read limit, so the total is raised to at least delayedRetrying. Both corrections come
		// from the same read as Scheduled, and are lower bounds if Scheduled is one.
		if n := max(s.Retrying.N+s.withoutFailureRecord, s.delayedRetrying); n > s.Retrying.N {
			s.Retrying.N = n
			s.Retrying.More = s.Retrying.More || s.Scheduled.More
		}
	}

	return all
}

// ageOf returns the time that has passed since a moment, or 0 if that moment is unset or in the future.
func ageOf(since time.Time) time.Duration {
	if since.IsZero() {
		return 0
	}
	return max(0, time.Since(since))
}
