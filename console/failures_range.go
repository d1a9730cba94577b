package console

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// maxGroupedRows is the most rows that each scan of readFailuresInRange reads. It is lower than the limit of
// FailureGroups, because the list statements cost more per row.
const maxGroupedRows = 2_000

// readFailuresInRange is like readFailures, for a filter with a time range, which the stores' FailureGroups do
// not support.
func (c *console) readFailuresInRange(ctx context.Context, f filter) (found failureGroups, err error) {
	// Outbox messages have no consumer, so a filter by consumer excludes them.
	err = c.eachBox(ctx, func(ctx context.Context, b *box) (err error) {
		if b == c.inbox {
			found.inbox, err = b.GroupFailures(ctx, f.Filter, maxGroupedRows)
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

// groupOutboxFailures returns the outbox's groups for readFailuresInRange.
func (c *console) groupOutboxFailures(ctx context.Context, f filter) (inbox.Failures, error) {
	found, err := c.outbox.GroupFailures(ctx, f.Filter, maxGroupedRows)
	if err != nil {
		return found, err
	}

	// The scans miss the messages whose publish errors did not count as attempts, as during a broker outage.
	return c.withPublishErrors(ctx, found, f, maxGroupedRows)
}
