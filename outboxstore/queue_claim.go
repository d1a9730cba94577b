package outboxstore

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore/internal/cursor"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// ClaimRequest holds the parameters of [Store.Claim].
type ClaimRequest struct {
	// Owner is the forwarder's name, which is stored in the leased rows for information. It is
	// required and can be at most [MaxText] bytes long.
	Owner string
	// Limit is the maximum number of rows to lease. It must be at least 1.
	Limit int
	// Lease is the lease duration, measured on the database clock. It must be at least 1
	// millisecond.
	Lease time.Duration
	// PerKey is the maximum number of rows to lease for one ordering key. Defaults to Limit.
	PerKey int
	// MaxBytes limits the total size of payloads and metadata. The row that reaches the limit is
	// the last one leased, so a message larger than the limit can still be claimed. A dialect
	// without the claim_bounded or claim_marked statement ignores MaxBytes.
	// Defaults to no limit.
	MaxBytes int64
}

func (r *ClaimRequest) validate() error {
	if r.PerKey == 0 {
		r.PerKey = r.Limit
	}
	if r.MaxBytes == 0 {
		r.MaxBytes = math.MaxInt64
	}
	var errs []error
	if r.MaxBytes < 0 {
		errs = append(errs, fmt.Errorf("outboxstore: ClaimRequest.MaxBytes must not be negative, got %d; use 0 for no limit", r.MaxBytes))
	}
	if r.Owner == "" || len(r.Owner) > MaxText {
		errs = append(errs, fmt.Errorf("outboxstore: ClaimRequest.Owner must be 1 to %d bytes long, got %d", MaxText, len(r.Owner)))
	}
	if r.Limit < 1 || r.PerKey < 1 {
		errs = append(errs, fmt.Errorf("outboxstore: ClaimRequest.Limit and PerKey must be at least 1, got %d and %d; a PerKey of 0 defaults to Limit", r.Limit, r.PerKey))
	}
	if r.Lease < time.Millisecond {
		errs = append(errs, fmt.Errorf("outboxstore: ClaimRequest.Lease must be at least 1ms, got %s", r.Lease))
	}
	return errors.Join(errs...)
}

// Claimed is a row leased by [Store.Claim].
type Claimed struct {
	// Lease identifies the row in calls to Complete, Release, Renew and Reject.
	Lease    Lease
	Envelope Envelope
	// Attempt is the number of times that the row was claimed, including this claim. Rejections is
	// the number of earlier rejections, including publisher panics.
	Attempt, Rejections int
	// Until is when the lease expires, on the database clock.
	Until time.Time
	// Fault is the decoding error if the row's metadata is malformed, and nil otherwise. Only
	// another program can write such a row.
	Fault error

	storedBytes  int64 // the size that the store counted against MaxBytes
	unclassified int   // how many of the Rejections count as unclassified errors
	leaseExpired int16 // the column lease_expired of stored.sql
}

// Claim leases the oldest due rows in a separate, short transaction. It returns them ordered by due
// time and then by Seq. A row whose lease has expired can be claimed again. Claim is safe for
// concurrent use, and a row has only one valid lease at a time.
//
// Rows with the same ordering key are always returned in Seq order. Such a row is leased only if
// every earlier row of its key is published, dead, or part of the same claim.
//
// An empty result means that this claim found no due rows. To limit its cost, a claim may scan only
// part of the table. A later claim finds the rows that it skipped.
func (s *Store) Claim(ctx context.Context, request ClaimRequest) ([]Claimed, error) {
	if err := request.validate(); err != nil {
		return nil, err
	}
	if err := s.Validate(); err != nil {
		return nil, err
	}
	ctx, opts := storage.TakeOptions(ctx)
	filter, err := opts.Topics(ctx, s)
	if err != nil {
		return nil, err
	}
	rows, err := s.queue.claim(ctx, request, filter, opts)
	s.retries.readUnclassified(ctx, rows)
	return rows, err
}

func (q *sqlQueue) claim(ctx context.Context, request ClaimRequest, filter storage.TopicFilter, opts storage.Options) ([]Claimed, error) {
	if opts.FormerFilter != nil {
		q.cursors.Forget(*opts.FormerFilter, filter)
	}
	if !filter.All() {
		return q.claimTopics(ctx, request, filter)
	}
	scan := q.cursors.OfTopic(opts.Topic)
	c := &claim{queue: q, room: request, topic: opts.Topic, scan: scan, pos: scan.Next(time.Now())}
	if err := c.run(ctx); err != nil {
		q.cursors.Rewind(0) // the scan position is unreliable, so make the next claim a full one
		if len(c.rows) == 0 {
			return nil, wrap("claim", err)
		}
		// The rows are leased. If the error persists, the next claim reports it.
	}
	sortClaimed(c.rows)
	for i := range c.rows {
		if expired := c.rows[i].leaseExpired; expired > 0 && opts.Expired != nil {
			opts.Expired(c.rows[i].Lease.Seq, expired > 1)
		}
	}
	return c.rows, nil
}

// claimedRow is a result row of the claim statement. Its fields are nullable because the statement
// returns a row of NULLs when no row is due.
type claimedRow struct {
	stopped                      *string
	seq                          *int64
	topic, id, tenant            *string
	key, ordering, ctype, source *string
	payload                      []byte
	metadata                     *string
	occurred, due                storage.Time
	attempt, rejections          *int
	until                        *int64
	expired                      sql.NullInt16
}

func (r *claimedRow) dest() []any {
	return []any{&r.stopped, &r.seq, &r.topic, &r.id, &r.tenant, &r.key, &r.ordering, &r.payload, &r.metadata,
		&r.ctype, &r.source, &r.occurred, &r.due, &r.attempt, &r.rejections, &r.until}
}

func (r *claimedRow) claimed(receipt string) Claimed {
	plain := record{
		seq: *r.seq, topic: *r.topic, id: *r.id, tenant: *r.tenant, key: r.key, ordering: r.ordering, ctype: r.ctype,
		source: r.source, payload: r.payload, metadata: *r.metadata, occurred: r.occurred, due: r.due,
	}
	c := Claimed{
		Lease: Lease{Seq: plain.seq, Receipt: receipt}, Attempt: *r.attempt, Rejections: *r.rejections,
		Until: time.UnixMicro(*r.until).UTC(), storedBytes: int64(len(plain.payload) + len(plain.metadata)), leaseExpired: r.expired.Int16,
	}
	c.Envelope, c.Fault = plain.envelope()
	return c
}

// sortClaimed sorts rows by due time and then by Seq, because databases return them in no particular
// order. A row is treated as due no earlier than the preceding rows of its ordering key, which
// keeps each key in Seq order.
func sortClaimed(rows []Claimed) {
	slices.SortFunc(rows, func(a, b Claimed) int { return cmp.Compare(a.Lease.Seq, b.Lease.Seq) })
	since := make(map[int64]time.Time, len(rows))
	latest := map[string]time.Time{}
	for _, c := range rows {
		due, key := c.Envelope.DueAt, c.Envelope.OrderingKey
		if key != "" {
			if latest[key].After(due) {
				due = latest[key]
			}
			latest[key] = due
		}
		since[c.Lease.Seq] = due
	}
	slices.SortStableFunc(rows, func(a, b Claimed) int { return since[a.Lease.Seq].Compare(since[b.Lease.Seq]) })
}

func cursorRows(claimed []Claimed) []cursor.Row {
	rows := make([]cursor.Row, len(claimed))
	for i := range claimed {
		c := &claimed[i]
		rows[i] = cursor.Row{Seq: c.Lease.Seq, Key: c.Envelope.OrderingKey, Due: c.Envelope.DueAt.UnixMicro()}
	}
	return rows
}

// bytes returns the size of the row's payload and metadata. If the store recorded no size, it
// measures the message.
func (c *Claimed) bytes() int64 {
	msg := c.Envelope.Message
	if c.storedBytes > 0 || msg == nil {
		return c.storedBytes
	}
	size := len(msg.Payload)
	for key, value := range msg.Metadata {
		size += len(key) + len(value)
	}
	return int64(size)
}

func totalBytes(rows []Claimed) (total int64) {
	for i := range rows {
		total += rows[i].bytes()
	}
	return total
}

// filledBy reports whether rows reach a limit of the request, in which case more rows may be due.
func (r *ClaimRequest) filledBy(rows []Claimed) bool {
	return len(rows) >= r.Limit || totalBytes(rows) >= r.MaxBytes
}

// claim is one call of [Store.Claim] without a topic filter. It may run several statements.
//
// It finds ordering keys by scanning them in sorted order, which passes any number of blocked rows
// cheaply. If most keys are not due, it finds them by due time instead.
type claim struct {
	queue *sqlQueue
	room  ClaimRequest // the limits that remain
	topic string       // see [storage.Options]
	scan  *cursor.Scan
	pos   cursor.Position
	rows  []Claimed

	byDueTime bool // the database can find ordering keys by due time
}

func (c *claim) filled() bool { return c.room.Limit <= 0 || c.room.MaxBytes <= 0 }

func (c *claim) run(ctx context.Context) error {
	if !c.pos.Keyed && c.queue.sql.keyless.name != sqlrun.Skip {
		if complete, err := c.claimKeyless(ctx); err != nil || complete {
			return err
		}
	}
	if c.pos.Sparse {
		if complete, err := c.claimDueKeys(ctx); err != nil || complete || c.filled() {
			return err
		}
	}
	tryDue := !c.pos.Sparse
	for range cursor.MaxSegments {
		stopped, err := c.claimNextKeys(ctx)
		if err != nil || c.filled() {
			return err
		}
		if stopped != "" && c.byDueTime && tryDue {
			if complete, err := c.claimDueKeys(ctx); err != nil || complete || c.filled() {
				return err
			}
			tryDue = false
		}
		switch found := len(c.rows) > 0; {
		case found && c.pos.AfterKey != "" && stopped == "": // fill up from the first key
			c.pos.AfterKey = ""
			_, err = c.claimNextKeys(ctx)
			return err
		case found, c.pos.AfterKey == stopped: // or scanned all keys without finding any
			return nil
		}
		c.pos.AfterKey = stopped // continue with the next keys, or wrap around to the first key
	}
	return nil
}

// claimKeyless leases rows with a statement that is cheaper because it does not handle ordering keys.
// If an unfinished row has a key, it leases nothing and reports false. The scan then stops using
// that statement.
func (c *claim) claimKeyless(ctx context.Context) (complete bool, err error) {
	claimed, keyed, _, err := c.lease(ctx, c.queue.sql.keyless, c.pos)
	if err != nil {
		return false, err
	}
	rows := cursorRows(claimed)
	if c.pos.KeysFrom == cursor.NoKeyMark && keyed == "" {
		c.scan.ScannedAllKeys(rows, 0, time.Now())
	}
	c.scan.SeenKeyless(rows, keyed != "")
	return keyed == "", nil
}

// claimNextKeys leases rows without an ordering key, and those of the keys after the cursor. It
// returns the key at which the scan stopped, or "" if the scan reached the last key.
func (c *claim) claimNextKeys(ctx context.Context) (stopped string, err error) {
	claimed, stopped, oldest, err := c.lease(ctx, c.queue.sql.nextKeys, c.pos)
	if err != nil {
		return "", err
	}
	if c.queue.db.Work().Dialect().Name == dialect.SQLite.Name && !c.filled() {
		stopped = "" // on SQLite, such a claim has scanned every key
	}
	rows := cursorRows(claimed)
	if c.pos.KeysFrom == cursor.NoKeyMark && c.pos.AfterKey == "" && stopped == "" {
		c.scan.ScannedAllKeys(rows, oldest, time.Now())
	}
	c.scan.Seen(rows, stopped)
	return stopped, nil
}

// claimDueKeys leases rows without an ordering key, and those of the keys that have a due row. It
// reports whether it has seen all such keys.
func (c *claim) claimDueKeys(ctx context.Context) (complete bool, err error) {
	pos := c.pos
	pos.KeysFrom = cursor.NoKeyMark
	claimed, more, _, err := c.lease(ctx, c.queue.sql.dueKeys, pos)
	if c.queue.db.Dropped(err) {
		more = "+"
	} else if err != nil {
		return false, err
	}
	c.scan.SeenByDueTime(cursorRows(claimed), more == "", time.Now())
	return more == "", nil
}

// lease runs a claim statement in a transaction of its own, and adds its rows to c. It also returns
// the statement's first and last columns.
func (c *claim) lease(ctx context.Context, statement claimStatement, pos cursor.Position) (claimed []Claimed, stopped string, oldest int64, err error) {
	q, receipt := c.queue, rand.Text()
	var last sql.NullInt64
	err = q.db.OwnPlain(ctx, func(ctx context.Context) (err error) {
		claimed, stopped = nil, ""
		var row claimedRow
		dest := row.dest()
		if statement.expired {
			dest = append(dest, &row.expired)
		}
		if q.sql.marked {
			dest = append(dest, &last)
		}
		if err := q.prepareClaim(ctx); err != nil {
			return err
		}
		if q.sql.dueKeys.name != sqlrun.Skip {
			if c.byDueTime, err = q.db.Indexed(ctx); err != nil {
				return err
			}
		}
		if statement == q.sql.dueKeys && !c.byDueTime { // the indexes were dropped
			stopped = "+"
			return nil
		}
		return q.db.Each(ctx, statement.name, c.args(pos, receipt), func(scan sqlrun.Scan) error {
			if err := scan(dest...); err != nil {
				return err
			}
			stopped = max(stopped, value(row.stopped))
			if row.seq != nil {
				if claimed == nil {
					claimed = make([]Claimed, 0, min(max(1, pos.Expected), c.room.Limit))
				}
				claimed = append(claimed, row.claimed(receipt))
			}
			return nil
		})
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return nil, "", 0, err
	}
	c.room.Limit -= len(claimed)
	if c.room.MaxBytes -= totalBytes(claimed); c.room.MaxBytes <= 0 && pos.Full {
		c.scan.RepeatFull()
	}
	if c.rows == nil {
		c.rows = claimed
	} else {
		c.rows = append(c.rows, claimed...)
	}
	return claimed, stopped, last.Int64, nil
}

// prepareClaim must precede the other statements of a claim's transaction.
func (q *sqlQueue) prepareClaim(ctx context.Context) error {
	if !q.sql.beforeClaim {
		return nil
	}
	return q.db.Each(ctx, "before_claim", nil, func(sqlrun.Scan) error { return nil })
}

// args returns the arguments of the claim statement, which claim_due_keys and claim_keyless share.
func (c *claim) args(pos cursor.Position, receipt string) []any {
	q, request := c.queue, c.room
	args := []any{request.Owner, receipt, request.Lease.Microseconds(), request.Limit, request.PerKey, pos.AfterKey, cursor.MaxKeys, pos.From, pos.Full}
	if !q.sql.bounded {
		return q.table.scoped(args...)
	}
	args = append(args, request.MaxBytes)
	if !q.table.isOutbox() {
		args = append(args, *q.table.scope, c.topic)
	}
	if q.sql.marked {
		args = append(args, pos.KeysFrom)
	}
	return args
}
