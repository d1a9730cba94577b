package retention

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/hookrecord"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/retries"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// failureCountAge returns how long failure counts are kept, or 0 for indefinitely. The age is at least r.Processed,
// because deleting a count too early would reset the attempts of a message that is still retrying.
func failureCountAge(r purge.Retention) time.Duration {
	age := cmp.Or(r.Failures, r.Dead)
	if age <= 0 {
		return 0
	}
	return max(age, r.Processed)
}

// Purger deletes the rows whose retention has expired.
type Purger struct {
	db      *sqlrun.Runner
	dedup   *dedup.Table
	records *record.Table
	hooks   *hookrecord.Table
	retries *retries.Transitions
	history *activity.History
	series  purge.Series // where the next chunk of each kind starts

	// purgeNumbers deletes used row numbers from the table in which MySQL allocates them. It is sqlrun.NoStatement on
	// other databases.
	purgeNumbers string

	relatedStatements []string // the statements of DeleteRelated
	maxListLength     int      // the most messages that one of those statements receives

	// protectedKeys caches the keys of the protected inbox rows. An inbox row is protected if a stored message with
	// another ID is deduplicated by it, for example a row with a generated ID. Such a row must
	// outlive its retention, or a replay of the message could repeat the handler or the dead hook.
	protectedKeys protectedKeyCache

	digests digestBackfill
}

// NewPurger returns a [Purger] that loads its statements from files.
func NewPurger(files *sqlrun.Loader, records *record.Table, dedup *dedup.Table, hooks *hookrecord.Table, retries *retries.Transitions) *Purger {
	db := files.Load("inbox_retention.sql")
	s := &Purger{
		db:           db,
		dedup:        dedup,
		records:      records,
		hooks:        hooks,
		retries:      retries,
		history:      activity.NewHistory(db.Work(), storage.Inbox),
		digests:      digestBackfill{db: db, records: records},
		purgeNumbers: db.FirstAvailable("purge_numbers"),
		relatedStatements: []string{
			"delete_retries", // first, because a retry that remains keeps its failure count
			"delete_related",
			db.FirstAvailable("delete_related_failures"), // a SQLite statement writes only one table
		},
		maxListLength: math.MaxInt,
	}

	if db.Work().Dialect().Name == dialect.MySQL.Name {
		s.maxListLength = 250 // each connection of the driver retains a buffer for its largest statement
	}

	return s
}

// Purge deletes one chunk of each kind of row. The caller repeats the call until it deletes fewer than limit rows, and
// those calls form a series. Only the last call of a series purges the history, which holds the activity counts and
// the errors of failed attempts.
func (s *Purger) Purge(ctx context.Context, keep purge.Retention, limit int) (int64, error) {
	// MySQL allocates row numbers from a table that grows with each append. That table has no retention.
	if err := purge.DeleteUsedSequenceNumbers(ctx, s.db, s.purgeNumbers, limit); err != nil {
		return 0, inboxtx.Wrap("purge sequence numbers", err)
	}

	if err := s.digests.completeRetries(ctx, limit); err != nil {
		return 0, inboxtx.Wrap("store missing digests", err)
	}

	total, err := s.series.Purge(ctx, s.kinds(keep), limit)
	if err != nil {
		return total, fmt.Errorf("inboxstore: %w", err)
	}

	seriesContinues := total >= int64(limit)
	if seriesContinues {
		return total, nil
	}

	if err := s.digests.advanceInDead(ctx, limit); err != nil {
		return total, inboxtx.Wrap("store missing digests", err)
	}

	if err := s.purgeStripped(ctx, keep.Processed, limit); err != nil {
		return total, inboxtx.Wrap("purge stripped rows", err)
	}

	return total, inboxtx.Wrap("purge history", s.history.Purge(ctx, keep.Dead, limit))
}

// kinds lists the kinds of rows that a purge deletes. Each has its retention, a function that deletes a chunk
// in a new transaction, and the statement that finds its oldest row.
func (s *Purger) kinds(keep purge.Retention) []purge.Kind {
	stored := func(name, state string, retention time.Duration) purge.Kind {
		purgeState := func(ctx context.Context, c *purge.Chunk) (int64, error) {
			return s.purgeStored(ctx, c, "lock_expired_stored", state)
		}
		return purge.Kind{
			Name:            name,
			Retention:       retention,
			Delete:          purge.InNewTx(s.db, purgeState),
			OldestStatement: "find_oldest_stored",
			Args:            []any{state},
		}
	}

	dead := stored("dead", record.Dead, keep.Dead)
	if scope := keep.DeadScope; scope != nil {
		dead = s.deadKindOf(scope.Consumers, keep.Dead)
	}

	purgeFailures := func(ctx context.Context, c *purge.Chunk) (int64, error) {
		return c.Delete(ctx, s.db, "purge_failures")
	}

	return []purge.Kind{
		{Name: "processed", Retention: keep.Processed, Delete: purge.InNewTx(s.db, s.purgeProcessed), OldestStatement: "find_oldest_inbox_row"},
		stored("stored", record.Processed, keep.Stored),
		stored("canceled", record.Canceled, keep.Stored),
		dead,
		{Name: "failure", Retention: failureCountAge(keep), Delete: purge.InNewTx(s.db, purgeFailures), OldestStatement: "find_oldest_failure"},
	}
}

// deadKindOf returns the kind that consists of the dead messages of the given consumers.
func (s *Purger) deadKindOf(consumers []string, retention time.Duration) purge.Kind {
	list := sqlrun.JSON(append([]string{}, consumers...)) // nil would be encoded as null
	purgeDead := func(ctx context.Context, c *purge.Chunk) (int64, error) {
		return s.purgeStored(ctx, c, "lock_expired_stored_of", record.Dead, list)
	}

	return purge.Kind{
		Name:            "dead",
		Retention:       retention,
		Delete:          purge.InNewTx(s.db, purgeDead),
		OldestStatement: "find_oldest_stored_of",
		Args:            []any{record.Dead, list},
	}
}

// Lag returns how far the oldest deletable row is past its retention. A growing lag shows that purging does not keep up.
func (s *Purger) Lag(ctx context.Context, keep purge.Retention) (time.Duration, error) {
	return s.series.Lag(ctx, s.db, s.kinds(keep))
}

// purgeProcessed deletes expired inbox rows together with the failure counts, dead rows and retries
// of the same messages. A dead message that was later redelivered and processed still has a dead
// row. Without the inbox row, that dead row could be replayed and processed a second time.
func (s *Purger) purgeProcessed(ctx context.Context, c *purge.Chunk) (int64, error) {
	keys, successes, err := s.deleteInboxRows(ctx, c)
	if err != nil {
		return 0, err
	}

	// A deleted row is protected if a stored message with another ID still needs it to be recognized as a duplicate.
	// The statement that deletes the rows cannot see that, so the protected ones are inserted again.
	last := len(keys) < c.Limit
	if err := s.restoreProtected(ctx, keys, successes, last); err != nil {
		return 0, err
	}

	for part := range slices.Chunk(keys, s.maxListLength) {
		if err := s.DeleteRelated(ctx, part); err != nil {
			return 0, err
		}
	}

	return int64(len(keys)), nil
}

// deleteInboxRows deletes a chunk of inbox rows and returns their keys. successes has those of them that are hook
// records with a stored success.
func (s *Purger) deleteInboxRows(
	ctx context.Context,
	c *purge.Chunk,
) (keys []inbox.Key, successes map[inbox.Key]dedup.HookOutcome, err error) {
	// DeleteAndScan reads each deleted row into these variables, and then calls collect.
	var row inboxtx.ScannedKey
	var hadSuccess, hookSkipped bool
	dest := []any{&row.Consumer, &row.MessageID, &row.Tenant, &row.IdempotencyKey, &row.Digest, &hadSuccess, &hookSkipped}

	successes = map[inbox.Key]dedup.HookOutcome{}
	collect := func(purge.Cursor) {
		keys = append(keys, row.Key())
		if hadSuccess {
			successes[row.Key()] = dedup.HookOutcome{Compensated: !hookSkipped, Succeeded: true}
		}
	}

	_, err = c.DeleteAndScan(ctx, s.db, "purge_inbox_rows", nil, dest, collect)
	return keys, successes, err
}

// DeleteRelated deletes the failure counts, dead rows, stripped rows and retries of messages whose inbox rows the
// caller has deleted. A different message with the same ID has not been processed, so its rows stay.
func (s *Purger) DeleteRelated(ctx context.Context, deleted []inbox.Key) error {
	list := inboxRowList(deleted)
	for _, statement := range s.relatedStatements {
		if _, err := s.db.Exec(ctx, statement, list); err != nil {
			return err
		}
	}

	return s.moveRemainingDead(ctx, list)
}

// moveRemainingDead gives the dead rows that DeleteRelated has left their "reused-" IDs. Bulk replays have skipped
// them because of the inbox row, and must continue to. The processed message may have been their corrected resend.
func (s *Purger) moveRemainingDead(ctx context.Context, list string) error {
	seqs, err := sqlrun.All(ctx, s.db, "lock_remaining_dead", []any{list}, sqlrun.Column[int64])
	if err != nil {
		return err
	}

	for _, seq := range seqs {
		if _, err := s.records.MoveToReusedID(ctx, seq); err != nil {
			return err
		}
	}

	return nil
}

// inboxRowList returns the argument of the statements of DeleteRelated. An omitted value is read as NULL.
func inboxRowList(keys []inbox.Key) string {
	type wireInboxRow struct {
		Consumer       string `json:"consumer"`
		ID             string `json:"id"`
		Tenant         string `json:"tenant_id"`
		IdempotencyKey string `json:"idempotency_key,omitempty"`
		Digest         int64  `json:"digest,omitempty"`
	}

	rows := make([]wireInboxRow, len(keys))
	for i, key := range keys {
		rows[i] = wireInboxRow{
			Consumer:       key.Consumer,
			ID:             key.MessageID,
			Tenant:         key.Tenant,
			IdempotencyKey: key.IdempotencyKey,
			Digest:         key.Digest,
		}
	}

	return sqlrun.JSON(rows)
}

// purgeStored deletes or strips a chunk of expired rows of inbox_stored, and returns their number. statement selects
// and locks the rows. Its arguments after the cursor are their state and args.
//
// A message is reported as canceled or erased for as long as its inbox row exists, and only the stored row has that
// fact. Such a row is therefore stripped of its content instead of deleted. It is deleted together with the inbox row.
func (s *Purger) purgeStored(ctx context.Context, c *purge.Chunk, statement, state string, args ...any) (int64, error) {
	var toStrip, toDelete []int64
	var mustRemain int64 // positive if the row that was just read must be stripped
	collect := func(row purge.Cursor) {
		if mustRemain > 0 {
			toStrip = append(toStrip, row.Seq)
		} else {
			toDelete = append(toDelete, row.Seq)
		}
	}

	// DeleteAndScan only runs the statement and advances the cursor. The statement deletes nothing.
	n, err := c.DeleteAndScan(ctx, s.db, statement, append([]any{c.From.Seq, state}, args...), []any{&mustRemain}, collect)
	if err != nil {
		return 0, err
	}

	if len(toStrip) > 0 {
		if _, err := s.db.Exec(ctx, "strip_stored_rows", inboxtx.SeqList(toStrip...)); err != nil {
			return 0, err
		}
	}

	switch {
	case len(toDelete) == 0:
	case state == record.Dead:
		_, err = s.retries.Discard(ctx, toDelete)
	default:
		_, err = s.db.Exec(ctx, "delete_expired", inboxtx.SeqList(toDelete...))
	}
	if err != nil {
		return 0, err
	}

	return n, nil
}

// purgeStripped deletes the stripped rows that have outlived their inbox row. That happens if one transaction strips a
// row while another purges its inbox row.
//
// It runs at the end of a series, and examines only rows that are older than the retention of inbox rows. Few of those
// still have an inbox row by then, so it passes few rows that it cannot delete.
func (s *Purger) purgeStripped(ctx context.Context, retention time.Duration, limit int) error {
	if retention <= 0 {
		return nil
	}

	for _, state := range []string{record.Processed, record.Canceled} {
		deleteChunk := purge.InNewTx(s.db, func(ctx context.Context, c *purge.Chunk) (int64, error) {
			return c.Delete(ctx, s.db, "purge_stripped", c.From.Seq, state)
		})

		for c := (purge.Chunk{Retention: retention, Limit: limit}); ; c.From = c.Next {
			n, err := deleteChunk(ctx, &c)
			if err != nil {
				return err
			}
			if n < int64(limit) {
				break
			}
		}
	}

	return nil
}

// Now reads the database's clock, by which package forget measures the age of a pause.
func (s *Purger) Now(ctx context.Context) (time.Time, error) {
	// The statement "read_clock" takes no arguments, and returns the Unix time in microseconds.
	var micros int64
	_, err := s.db.RowInReadTx(ctx, "read_clock", nil, &micros)
	return time.UnixMicro(micros), err
}
