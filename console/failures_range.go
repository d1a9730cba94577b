package console

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/fingerprint"
)

// maxGroupedRows is the most rows that each scan of readFailuresInRange reads. It is lower than the limit of
// FailureGroups, because the list statements cost more per row.
const maxGroupedRows = 2_000

// readFailuresInRange is like readFailures, for a filter with a time range, which the stores' FailureGroups do
// not support. It builds the groups (messages with similar errors) from the scans that the lists use, so a group,
// its list and its actions agree on the range.
//
// A listed row has only the time of its last failure. A group's first failure is therefore the earliest of those
// times, although a message may have failed before.
func (c *console) readFailuresInRange(ctx context.Context, f filter) (found failureGroups, err error) {
	// The inbox's retrying messages come from its failure records, the rows in the table of failed deliveries. Outbox
	// messages have no consumer, so a filter by consumer excludes them.
	err = c.eachBox(ctx, func(ctx context.Context, b *box) (err error) {
		if b == c.inbox {
			found.inbox, err = c.groupFailuresOfScans(ctx, b, f, (*console).scanFailureRecords)
		} else if f.Consumer == "" {
			found.outbox, err = c.groupOutboxFailures(ctx, f)
		}
		return err
	})
	if err != nil {
		return failureGroups{}, err
	}

	return found, nil
}

// groupOutboxFailures returns the outbox's groups for readFailuresInRange. Its retrying messages are pending rows that
// have failed, and take two scans: before and after their due time.
func (c *console) groupOutboxFailures(ctx context.Context, f filter) (inbox.Failures, error) {
	inBackoff := scanStoredRetries("pending", notYetDue)
	due := scanStoredRetries("pending", alreadyDue)
	found, err := c.groupFailuresOfScans(ctx, c.outbox, f, inBackoff, due)
	if err != nil {
		return found, err
	}

	// The scans miss the messages whose publish errors did not count as attempts, as during a broker outage.
	return c.withPublishErrors(ctx, found, f, maxGroupedRows)
}

// groupFailuresOfScans groups the dead messages of b, and the retrying messages that the given scans find. Each scan
// runs once, from the start of its list. If one reaches its limit, the result is marked as incomplete.
func (c *console) groupFailuresOfScans(
	ctx context.Context, b *box, f filter, retrying ...listScan,
) (found inbox.Failures, err error) {
	f.after = cursor{}
	var groups fingerprint.Groups
	for i, scan := range slices.Concat([]listScan{scanFinished("dead")}, retrying) {
		rows, end, err := scan(c, ctx, b, f, maxGroupedRows)
		if err != nil {
			return found, err
		}

		// The first scan is that of the dead messages.
		dead := i == 0
		if !end.isZero() { // the scan reached its limit
			if dead {
				found.MoreDead = true
			} else {
				found.MoreFailing = true
			}
		}

		for _, r := range rows {
			// At is the time of the failure for a dead message or a failure record. For any other row it is the due
			// time, which can be in the future, so it is limited to the time of the request.
			at := slices.MinFunc([]time.Time{r.At, f.timeRange.now}, time.Time.Compare)
			groups.Add(fingerprint.Failure{
				Consumer:  r.Consumer(),
				Topic:     r.Topic,
				MessageID: r.MessageID,
				Error:     r.LastError,
				Seq:       r.Seq,
				Dead:      dead,
				First:     at,
				Last:      at,
			})
		}
	}

	found.Groups = groups.All()
	return found, nil
}
