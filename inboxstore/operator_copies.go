package inboxstore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	ident "github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
)

// messageRows holds one consumer's rows of one message, as Cancel, Reschedule and Erase read them.
type messageRows struct {
	consumer, id      string
	now               time.Time
	inboxRow, failure *fact   // the inbox row and the failure count, or nil
	stored            []*fact // the rows of both queues, and the originals of edits
	all               facts   // the message's rows for all consumers
	renames           renameTimes
}

func (rows facts) copiesOf(consumer, id string, renames renameTimes) *messageRows {
	c := &messageRows{consumer: consumer, id: id, all: rows, renames: renames}
	for i := range rows {
		f := &rows[i]
		c.now = f.Now

		if f.Consumer != consumer {
			continue
		}

		switch f.table {
		case tableInbox:
			c.inboxRow = f
		case tableFailures:
			c.failure = f
		default:
			c.stored = append(c.stored, f)
		}
	}

	return c
}

// queued returns the rows of the main queue and the retry queue.
func (c *messageRows) queued() []*fact {
	return slices.DeleteFunc(slices.Clone(c.stored), func(f *fact) bool { return f.isOriginal })
}

// current returns the queued row that represents the message, or nil. The other row, if there is
// one, is redundant or left over from an earlier delivery.
func (c *messageRows) current() (row *fact) {
	for _, f := range c.queued() {
		inRetryQueue := rowformat.IsRetryQueue(f.queue)
		unfinished := f.state == recordPending || f.state == recordLeased

		// An unfinished accepted message takes precedence over a retry, and a retry over a dead or processed row.
		if !inRetryQueue && unfinished {
			return f
		}
		if inRetryQueue || row == nil {
			row = f
		}
	}

	return row
}

// state returns the state of the message, or "" if the consumer has no record of it.
func (c *messageRows) state() inbox.State {
	has := func(consumer string, state inbox.State) bool {
		return slices.ContainsFunc(c.all.findings(consumer), func(f inbox.Finding) bool { return f.State == state })
	}

	// A message that the consumer processed under its former name counts as processed.
	for _, f := range c.all {
		if f.table == tableInbox && c.renames.isFormer(c.consumer, f) && has(f.Consumer, inbox.StateHandled) {
			return inbox.StateHandled
		}
	}

	byPrecedence := []inbox.State{
		inbox.StateRunning,
		inbox.StateAccepted,
		inbox.StateWaiting,
		inbox.StateFailing,
		inbox.StateCanceled,
		inbox.StateHandled,
		inbox.StateDead,
	}
	for _, state := range byPrecedence {
		if has(c.consumer, state) {
			return state
		}
	}

	return ""
}

// keys returns the keys under which a redelivery of the message in the locked row is deduplicated.
func (c *messageRows) keys(row *fact) []inbox.Key { return append(c.ownKeys(row), c.partKeys(row)...) }

// partKeys returns the keys of the other known parts of a message that a middleware splits.
func (c *messageRows) partKeys(row *fact) (keys []inbox.Key) {
	for _, id := range ident.PartsOf(row.origin) {
		if id != c.id && id != row.origin.InnerID && ident.ValidID(id) {
			keys = append(keys, inbox.Key{Consumer: c.consumer, MessageID: id, Tenant: row.Tenant})
		}
	}
	return keys
}

// reserveKeys calls reserveKey for the keys of a message that is being canceled. A processed part does not make
// the cancellation too late, because the other parts can still be stopped.
func (c *messageRows) reserveKeys(row *fact, reserveKey func(inbox.Key) error) error {
	own := c.ownKeys(row)
	for i, key := range append(own, c.partKeys(row)...) {
		err := reserveKey(key)
		isPart := i >= len(own)
		if isPart && errors.Is(err, tooLateError(inbox.StateHandled)) {
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ownKeys returns the keys for the row's ID and for its inner ID.
func (c *messageRows) ownKeys(row *fact) []inbox.Key {
	key := inbox.Key{Consumer: c.consumer, MessageID: c.id, Tenant: row.Tenant, IdempotencyKey: row.IdempotencyKey}
	inner := key
	inner.MessageID = cmp.Or(row.origin.InnerID, c.id)
	if inner.MessageID != c.id {
		key.IdempotencyKey = ""
		return []inbox.Key{key, inner}
	}

	if row.origin.Broker && !row.origin.KeyConfirmed && !row.origin.KeyFromMessage {
		key.IdempotencyKey = "" // an estimate could make another message a duplicate
	}

	return []inbox.Key{key}
}

// renamedAt returns the time at which the consumer was renamed, if one of the message's rows
// precedes that time. Otherwise it returns the zero time.
func (c *messageRows) renamedAt() (at time.Time) {
	for successor, renamed := range c.renames {
		former := func(f fact) bool { return f.Consumer == c.consumer && c.renames.isFormer(successor, f) }
		if slices.ContainsFunc(c.all, former) && (at.IsZero() || renamed.Before(at)) {
			at = renamed
		}
	}
	return at
}

// recordTime returns the time for the inbox row of a canceled message. A renamed consumer honors
// only those rows of its former name that precede the rename, so the new row must precede it too.
func (c *messageRows) recordTime() time.Time {
	if renamed := c.renamedAt(); !renamed.IsZero() {
		return renamed.Add(-time.Microsecond)
	}
	return c.now
}

// renameTimes holds the time at which each renamed consumer first used its name.
type renameTimes map[string]time.Time

// isFormer reports whether consumer wrote the row f under its former name. The database does not
// record that name, but it differs from the current name only by a service prefix. Rows written
// after the rename belong to another service.
func (r renameTimes) isFormer(consumer string, f fact) bool {
	renamed, ok := r[consumer]
	if !ok || !f.at.Before(renamed) || rowformat.IsDeadHookConsumer(f.Consumer) {
		return false
	}

	gainedPrefix := strings.HasSuffix(consumer, "/"+f.Consumer)
	lostPrefix := strings.HasSuffix(f.Consumer, "/"+consumer)
	return gainedPrefix || lostPrefix
}

// Cancel, Reschedule and Erase first read a message without locks, so that they wait for a running
// handler only if they must. They then lock the rows, and start again if the rows have changed.
// In this file, tx runs the statements of inbox_cancel.sql.

var errUnstable = errors.New("other transactions keep changing the message; try again")

// untilStable calls try again while it returns errUnstable.
func untilStable(try func() error) (err error) {
	const tries = 10
	for range tries {
		err = try()
		if !errors.Is(err, errUnstable) {
			break
		}
	}
	return err
}

// stateIfUnclaimed returns the state that the message has without the leases of the selected rows.
func (c *messageRows) stateIfUnclaimed(selected func(fact) bool) inbox.State {
	rows := slices.Clone(c.all)
	for i, f := range rows {
		if f.state == recordLeased && selected(f) {
			rows[i].state = recordPending
		}
	}
	return rows.copiesOf(c.consumer, c.id, c.renames).state()
}

// lockQueued locks the rows of both queues, and ends their leases. It returns a tooLateError if a
// delivery has started.
func (s *sqlOperator) lockQueued(ctx context.Context, tx optional.Tx, c *messageRows) error {
	for _, row := range c.queued() {
		if row.state != recordLeased || !s.sql.unclaim {
			continue
		}

		ended, err := s.unclaim(ctx, tx, c, row.Seq)
		if err != nil {
			return err
		}
		if ended {
			row.state = recordPending
			continue
		}

		if c.state() == inbox.StateRunning { // otherwise the row is a redundant retry
			return tooLateError(inbox.StateRunning)
		}
	}

	return s.lockCopies(ctx, tx, c, c.queued())
}

// unclaim cannot tell a handler's lock from that of a lease renewal or release. Those end quickly, so
// unclaim is retried with backoff, for about 300 ms in total. Waiting for the lock could deadlock with
// a release. SQLite has one writer at a time, and needs no retry.
const (
	unclaimRetries = 6
	unclaimBackoff = 5 * time.Millisecond
)

// unclaim ends the lease of row seq, unless its delivery has started. It returns errUnstable if the
// message has changed since c was read, for example because the subscriber has released it.
func (s *sqlOperator) unclaim(ctx context.Context, tx optional.Tx, c *messageRows, seq int64) (ended bool, err error) {
	for retries := 0; ; retries++ {
		unclaimed, err := tx.Exec(ctx, "unclaim", seq, rowformat.ClaimedSuffix)
		if err != nil {
			return false, err
		}
		if unclaimed > 0 {
			return true, nil
		}

		// Without rows to lock, this only checks that the message is unchanged.
		if err := s.lockCopies(ctx, tx, c, nil); err != nil {
			return false, err
		}

		if retries == unclaimRetries || s.db.Work().Dialect().Name == dialect.SQLite.Name {
			return false, nil
		}
		if !timeutil.Sleep(ctx, unclaimBackoff<<retries) {
			return false, ctx.Err()
		}
	}
}

// lockCopies locks the given rows of c and loads their origins. It returns errUnstable if the
// message has changed since c was read.
func (s *sqlOperator) lockCopies(ctx context.Context, tx optional.Tx, c *messageRows, rows []*fact) error {
	for _, row := range rows {
		var metadata string
		found, err := tx.Row(ctx, "lock", []any{row.Seq, row.state}, &metadata)
		if err != nil {
			return err
		}
		if !found {
			return errUnstable
		}

		_, row.origin = rowformat.Parse(row.queue, c.id, nil, metadata)
	}

	again, err := s.facts.read(ctx, c.id)
	if err != nil {
		return err
	}

	now := again.copiesOf(c.consumer, c.id, nil)
	if !isSameRow(c.inboxRow, now.inboxRow) || !slices.EqualFunc(c.stored, now.stored, isSameRow) {
		return errUnstable
	}

	return nil
}

// isSameRow reports whether two reads of a row found it in the same state. A nil argument is a missing row.
func isSameRow(a, b *fact) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Seq == b.Seq && a.queue == b.queue && a.state == b.state && a.Tenant == b.Tenant
}

// withLockWait calls fn with the lock timeout set to wait. If fn fails, the
// rollback restores the setting. A dialect without the statement uses the connection's timeout.
func (s *sqlOperator) withLockWait(ctx context.Context, tx optional.Tx, wait time.Duration, fn func() error) error {
	var before string
	if _, err := tx.Row(ctx, s.sql.lockWait, []any{lockTimeout(wait)}, &before); err != nil {
		return err
	}

	if err := fn(); err != nil {
		return err
	}

	_, err := tx.Row(ctx, s.sql.lockWait, []any{before}, new(string))
	return err
}
