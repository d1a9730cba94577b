package sqlqueue

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/cursor"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// Claim leases the oldest due rows in a separate transaction, and returns them ordered by due time and then by Seq. It
// searches in one of three ways, and moves the cursors at which the next claim resumes:
//
//   - A throttled consumer supplies a gate, which runs its own statements to enforce the consumer's limits.
//   - A forwarder with a topic filter uses claimFiltered.
//   - Any other caller uses the plain scan of type [unfilteredClaim].
func (q *Queue) Claim(ctx context.Context, request queue.ClaimRequest) ([]*queue.Row, error) {
	if err := request.SetDefaultsAndValidate(q.packageName()); err != nil {
		return nil, err
	}

	opts := request.Options
	if opts.Gate != nil {
		const allTopics = ""
		return q.claimAtGate(ctx, request, q.cursors.OfTopic(allTopics))
	}

	// FormerFilter is set if a pause or resume has changed the filter. Each filter has a separate cursor, and one for
	// the new filter may be left from before the pause. Drop both cursors, so that the next claim searches all rows.
	if opts.FormerFilter != nil {
		q.cursors.Forget(*opts.FormerFilter, opts.Filter)
	}
	if !opts.Filter.SelectsAll() {
		return q.claimFiltered(ctx, request, opts.Filter)
	}

	scan := q.cursors.OfTopic(opts.Topic)
	c := &unfilteredClaim{queue: q, remaining: request, topic: opts.Topic, scan: scan, pos: scan.BeginClaim(time.Now())}

	// A speculative claim is a poll that nothing has prompted, so it usually finds no row. A cheap read can show that
	// without a transaction.
	if opts.Speculative && c.quickReadFindsNothing(ctx) {
		return nil, nil
	}

	err := c.run(ctx)
	c.reportToCursor()
	if err != nil {
		const forceFullClaim = 0
		q.cursors.Rewind(forceFullClaim) // the scan position is unreliable
		if len(c.rows) == 0 {
			return nil, q.wrap("claim", err)
		}
		// An earlier statement has leased rows, so return them. If the error persists, the next
		// claim reports it.
	}

	sortClaimed(c.rows)

	// Tell the inbox which rows were taken over from an expired lease, and whether their handler had started. It uses
	// that to detect a message that keeps crashing the process.
	if opts.OnExpiredLease != nil {
		for _, lease := range c.expired {
			opts.OnExpiredLease(lease.seq, lease.started)
		}
	}

	return c.rows, nil
}

// expiredLease describes a row of an inbox queue whose earlier lease a claim has taken over.
type expiredLease struct {
	seq     int64
	started bool // the handler had started under that lease
}

// Values of the column lease_expired of inbox_sqlqueue.sql, if the claim has taken over an expired lease. For any other row, the
// column is 0.
const (
	expiredBeforeStart = 1 // no start of a handler was recorded under the expired lease
	expiredAfterStart  = 2 // the handler had started under the expired lease
)

// claimColumns is a result row of a claim statement. Its fields are nullable because a statement that leases nothing
// can still return one row, in which only stoppedAtKey has a value.
type claimColumns struct {
	stoppedAtKey                                     *string // see [claimResult]
	seq                                              *int64
	topic, id, tenant                                *string
	idempotencyKey, orderingKey, contentType, source *string
	payload                                          []byte
	metadata                                         *string
	occurred, due                                    storage.Time
	attempt, rejections                              *int
	leaseUntilMicros                                 *int64        // since the Unix epoch
	leaseExpired                                     sql.NullInt16 // see expiredBeforeStart; only some statements return it
	unclassified                                     *int          // only the outbox's statements return it
	digest                                           sql.NullInt64 // only the inbox's statements return it, and mustRun
	mustRun                                          sql.NullBool
}

// dest returns the scan destinations of the columns that every claim statement has.
func (r *claimColumns) dest() []any {
	return []any{
		&r.stoppedAtKey, &r.seq, &r.topic, &r.id, &r.tenant, &r.idempotencyKey, &r.orderingKey, &r.payload, &r.metadata,
		&r.contentType, &r.source, &r.occurred, &r.due, &r.attempt, &r.rejections, &r.leaseUntilMicros,
	}
}

// inboxDest is like dest for a statement on the inbox's queues.
func (r *claimColumns) inboxDest() []any { return append(r.dest(), &r.digest, &r.mustRun) }

// newRow converts a result row that holds a leased message, so r.seq must not be nil.
func (q *Queue) newRow(r *claimColumns, leaseToken string) *queue.Row {
	columns := MessageColumns{
		Seq:            *r.seq,
		topic:          *r.topic,
		id:             *r.id,
		tenant:         *r.tenant,
		idempotencyKey: r.idempotencyKey,
		orderingKey:    r.orderingKey,
		contentType:    r.contentType,
		source:         r.source,
		payload:        r.payload,
		Metadata:       *r.metadata,
		occurred:       r.occurred,
		due:            r.due,
	}

	// The message now owns the payload. A driver can scan into the bytes that its destination already has, as
	// ncruces/go-sqlite3 does, so the next row would overwrite it.
	r.payload = nil

	row := &queue.Row{
		Lease:      queue.Lease{Seq: columns.Seq, Receipt: leaseToken},
		Attempt:    *r.attempt,
		Rejections: *r.rejections,
		Until:      time.UnixMicro(*r.leaseUntilMicros).UTC(),
		Bytes:      int64(len(columns.payload) + len(columns.Metadata)),
		Inbox:      storage.InboxColumns{Digest: r.digest.Int64, MustRun: r.mustRun.Bool},
	}
	row.Envelope, row.Fault = q.Decode(&columns)
	if r.unclassified != nil {
		row.Unclassified = *r.unclassified
	}

	return row
}

// sortClaimed sorts rows by due time and then by Seq, because databases return them in no particular
// order. A row is treated as due no earlier than the preceding rows of its ordering key, which
// keeps each key in Seq order.
func sortClaimed(rows []*queue.Row) {
	slices.SortFunc(rows, func(a, b *queue.Row) int { return cmp.Compare(a.Lease.Seq, b.Lease.Seq) })

	// The rows are now in Seq order, so the loop sees each key's rows in order. The stable sort below preserves that
	// order among equal due times.
	effectiveDue := make(map[int64]time.Time, len(rows))
	latestOfKey := map[string]time.Time{}
	for _, c := range rows {
		due := c.Envelope.DueAt
		if key := c.Envelope.OrderingKey; key != "" {
			if latestOfKey[key].After(due) {
				due = latestOfKey[key]
			}
			latestOfKey[key] = due
		}
		effectiveDue[c.Lease.Seq] = due
	}

	slices.SortStableFunc(rows, func(a, b *queue.Row) int {
		return effectiveDue[a.Lease.Seq].Compare(effectiveDue[b.Lease.Seq])
	})
}

// cursorRows returns the fields of the claimed rows from which package cursor computes where the next claim resumes.
func cursorRows(claimed []*queue.Row) []cursor.Row {
	rows := make([]cursor.Row, len(claimed))
	for i, c := range claimed {
		rows[i] = cursor.Row{Seq: c.Lease.Seq, Key: c.Envelope.OrderingKey, Due: c.Envelope.DueAt.UnixMicro()}
	}
	return rows
}

// totalBytes returns the combined size of the payloads and metadata of rows.
func totalBytes(rows []*queue.Row) (total int64) {
	for _, row := range rows {
		total += row.Bytes
	}
	return total
}

// applyPlannerSettings makes the planner use indexes in the claim's transaction, if the dialect needs that. With
// outdated statistics, PostgreSQL could otherwise scan the whole table. Call applyPlannerSettings before the statements
// that search for rows.
func (q *Queue) applyPlannerSettings(ctx context.Context) error {
	if !q.sql.hasBeforeClaim {
		return nil
	}
	// use_indexes_to_claim changes only the settings of the transaction, and no rows.
	return q.db.RunOrDefer(ctx, "use_indexes_to_claim")
}
