package forget

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/retention"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/purge"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// forgetPageSize is the number of inbox rows that one transaction of ForgetProcessed examines.
const forgetPageSize = 1000

// Forgetter deletes the inbox rows of processed messages.
type Forgetter struct {
	db        *sqlrun.Runner
	locks     *inboxtx.LockLimiter
	facts     *facts.Reader
	retention *retention.Purger
	pauses    *pauses.Table
	routers   *activity.HeartbeatTable // shows which consumers run in other processes
	observers runningConsumers         // the consumers that run in this process

	// listWriters lists the open transactions that have written inbox rows. It is [sqlrun.NoStatement] on the databases
	// that do not need it.
	listWriters string
}

// New returns a [Forgetter] that loads its statements from files.
func New(files *sqlrun.Loader, locks *inboxtx.LockLimiter, facts *facts.Reader, retention *retention.Purger, paused *pauses.Table) *Forgetter {
	db := files.Load("inbox_forget.sql")
	return &Forgetter{
		db:          db,
		locks:       locks,
		facts:       facts,
		retention:   retention,
		pauses:      paused,
		routers:     activity.NewHeartbeatTable(db.Work()),
		listWriters: db.FirstAvailable("list_writers"),
	}
}

// Forget implements inboxstore.Store.ForgetProcessed. consumer must be a valid name.
func (s *Forgetter) Forget(ctx context.Context, consumer string, progress func(forgotten int64)) (int64, error) {
	if err := validateForget(ctx, s.db.Work(), consumer); err != nil {
		return 0, err
	}

	f := &call{Forgetter: s, consumer: consumer, progress: progress}
	err := f.run(ctx)

	// A lock timeout means that another transaction still holds one of the rows.
	if s.db.Work().Class(err) == dialect.LockTimeout {
		err = errStillHandling
	}

	return f.total, wrapForget(consumer, err)
}

// NoteRunning makes the names that consumers returns count as running, until *stop is called. It replaces *stop.
func (s *Forgetter) NoteRunning(stop *func(), consumers func() []string) {
	s.observers.addUntilStop(stop, consumers)
}

// call is one call of [inboxstore.Store.ForgetProcessed].
type call struct {
	*Forgetter
	consumer string
	progress func(int64)
	total    int64
}

// run checks that the consumer is not running, deletes its records, and then checks that it has processed nothing
// meanwhile. A renamed consumer also skips the messages in its former name's inbox rows, so run checks both
// directions: whether a running consumer needs these records, and whether this consumer uses another name's.
func (f *call) run(ctx context.Context) error {
	// A policy could hide a record, a cancellation or the heartbeat of a running consumer.
	work := f.db.Work()
	names := work.Dialect().Names()
	tables := []string{names.Inbox, names.Stored, names.Failures, names.Version + "_pauses", names.Version + "_routers"}
	if err := erasure.RequireAllRowsVisible(ctx, work, tables...); err != nil {
		return err
	}

	renames, err := f.readRenames(ctx)
	if err != nil {
		return err
	}

	guard := f.forgetGuard(f.consumer)
	if err := guard.awaitPausedOrStopped(ctx); err != nil {
		return err
	}

	if err := f.checkSuccessors(ctx, renames); err != nil {
		return err
	}

	if err := f.deleteAll(ctx, guard); err != nil {
		return err
	}

	// The guard cannot detect a process that has no heartbeat or ignores pauses. Such a process shows only in the
	// inbox rows that it writes, so wait for open transactions and then check that no record is left.
	if err := f.awaitWriters(ctx); err != nil {
		return err
	}

	anyRow := func(forgetRow) bool { return true }
	found, err := f.lockAndSearch(ctx, f.consumer, anyRow)
	if err != nil {
		return err
	}
	if found {
		return errProcessedMeanwhile
	}

	// The consumer may have been resumed or started since the check before the last page.
	if err := guard.awaitPausedOrStopped(ctx); err != nil {
		return err
	}

	if err := registry.NewTable(work).Forget(ctx, f.consumer); err != nil {
		return err
	}

	return f.checkFormerNames(ctx, renames)
}

// deleteAll deletes the records in chunks. It checks the guard before each chunk, and updates f.total and reports
// progress after it. A leased message is skipped, but its handler may still mark it as processed. deleteAll therefore
// returns errStillHandling at the end if it has seen one.
func (f *call) deleteAll(ctx context.Context, guard *forgetGuard) error {
	if err := f.awaitWriters(ctx); err != nil {
		return err
	}

	// pace delays the chunks on SQLite, so that other writers get their turn. Its Do returns whether to continue.
	pace := purge.NewPacer(f.db.Work())
	leased := false
	after := ""
	for more := true; more; {
		if err := guard.awaitPausedOrStopped(ctx); err != nil {
			return err
		}

		var page forgetPage
		var err error
		more = pace.Do(ctx, func() bool {
			page, err = f.deletePage(ctx, after)
			return page.hasMore
		})

		if err != nil {
			return err
		}

		after = page.lastID
		leased = leased || page.hasLeased

		f.total += int64(len(page.rows))
		if f.progress != nil {
			f.progress(f.total)
		}
	}

	if leased {
		return errStillHandling
	}

	return nil
}

// forgetRow is the inbox row of a processed message.
type forgetRow struct {
	key        inbox.Key
	recordedAt time.Time // when the inbox row was recorded

	// The numbers of the rows that can record a cancellation or an erasure, or 0 if there is no such row. storedSeq is
	// the message's finished row in the consumer's main queue. originalSeq is the copy saved before its first edit.
	storedSeq, originalSeq int64
}

// forgetPage is the result of reading one chunk of inbox rows.
type forgetPage struct {
	rows      []forgetRow // the processed messages that are neither canceled nor erased
	lastID    string      // the greatest message ID that was read
	hasMore   bool        // the chunk was full, so further rows may follow
	hasLeased bool        // a message is running under a lease
}

// inForgetTx runs fn in a new transaction, with the store's lock timeout. At Read Committed, a statement that waits
// for a lock sees the cancellation or erasure that the lock's holder has committed.
func (f *call) inForgetTx(ctx context.Context, fn func(context.Context) error) error {
	return f.db.Do(ctx, func(ctx context.Context) error {
		return f.locks.Do(ctx, f.locks.Wait, func() error { return fn(ctx) })
	}, uow.At(sql.LevelReadCommitted))
}

// deletePage deletes the processed messages of one page, which begins after the given message ID. It
// deletes their stored rows and inbox rows, and then their failure counts, dead rows and retries.
func (f *call) deletePage(ctx context.Context, after string) (page forgetPage, err error) {
	err = f.inForgetTx(ctx, func(ctx context.Context) (err error) {
		page, err = f.readAndLockPage(ctx, f.consumer, after)
		if err != nil {
			return err
		}
		if len(page.rows) == 0 {
			return nil
		}

		var keys []inbox.Key
		var seqs []int64
		for _, row := range page.rows {
			keys = append(keys, row.key)
			if row.storedSeq != 0 {
				seqs = append(seqs, row.storedSeq)
			}
		}

		// Delete the messages' processed rows in inbox_stored. If one remained and were erased later, it would
		// have no inbox row, and the erased message would not be skipped.
		if len(seqs) > 0 {
			if _, err := f.db.Exec(ctx, "delete_stored_rows", inboxtx.SeqList(seqs...)); err != nil {
				return err
			}
		}

		// delete_processed_inbox_rows deletes the inbox rows of the listed messages, if they are processed.
		if _, err := f.db.Exec(ctx, "delete_processed_inbox_rows", inboxtx.MessageList(keys)); err != nil {
			return err
		}

		return f.retention.DeleteRelated(ctx, keys)
	})
	return page, err
}

// readAndLockPage reads one page of the consumer's inbox rows, those with IDs greater than the argument after. It also
// locks the stored rows of the processed messages, and leaves the canceled and erased ones out of the result.
func (f *call) readAndLockPage(ctx context.Context, consumer, after string) (page forgetPage, err error) {
	read := 0
	const firstEdit = 1
	originalsQueue := consumer + rowformat.OriginalSuffix(firstEdit)
	args := []any{consumer, after, forgetPageSize, originalsQueue}

	// The statement returns inbox rows of every state, in any order. leased is 1 if the inbox row or the message's
	// stored row has a lease that has not expired.
	err = f.db.Each(ctx, "list_rows_to_forget", args, func(scan sqlrun.Scan) error {
		var row forgetRow
		var state string
		var at storage.Time
		var leased int
		k := inboxtx.ScannedKey{Consumer: consumer}
		err := scan(&k.MessageID, &state, &at, &leased, &row.storedSeq, &row.originalSeq, &k.Tenant, &k.IdempotencyKey, &k.Digest)
		if err != nil {
			return err
		}

		read++
		row.key = k.Key()
		row.recordedAt = at.UTC()
		page.lastID = max(page.lastID, k.MessageID)
		page.hasLeased = page.hasLeased || leased == 1

		if state == dedup.Processed {
			page.rows = append(page.rows, row)
		}

		return nil
	})
	if err != nil {
		return page, err
	}

	retained, err := f.lockAndFindRetained(ctx, page.rows)
	page.rows = slices.DeleteFunc(page.rows, func(row forgetRow) bool {
		return retained[row.storedSeq] || retained[row.originalSeq]
	})
	page.hasMore = read == forgetPageSize
	return page, err
}

// lockAndFindRetained locks the stored rows of the messages, which excludes a concurrent erasure. It returns the
// numbers of those that are canceled or erased.
func (f *call) lockAndFindRetained(ctx context.Context, messages []forgetRow) (map[int64]bool, error) {
	var seqs []int64
	for _, m := range messages {
		seqs = append(seqs, m.storedSeq, m.originalSeq)
	}

	seqs = slices.DeleteFunc(seqs, func(seq int64) bool { return seq == 0 })
	if len(seqs) == 0 {
		return nil, nil
	}

	retained := map[int64]bool{}
	return retained, f.db.Each(ctx, "lock_rows_to_forget", []any{inboxtx.SeqList(seqs...)}, func(scan sqlrun.Scan) error {
		var seq int64
		var canceledOrErased bool
		err := scan(&seq, &canceledOrErased)
		retained[seq] = canceledOrErased
		return err
	})
}

// lockAndSearch reports whether ForgetProcessed would delete a row of the consumer for which match is true. It changes
// nothing, but briefly locks each page's stored rows, because it reads the pages as deletePage does.
func (f *call) lockAndSearch(ctx context.Context, consumer string, match func(forgetRow) bool) (found bool, err error) {
	pace := purge.NewPacer(f.db.Work())
	after := ""
	for more := true; more; {
		more = pace.Do(ctx, func() bool {
			var page forgetPage
			err = f.inForgetTx(ctx, func(ctx context.Context) (err error) {
				page, err = f.readAndLockPage(ctx, consumer, after)
				return err
			})

			after = page.lastID
			found = slices.ContainsFunc(page.rows, match)
			if err != nil {
				return false
			}
			return !found && page.hasMore
		})
	}

	return found, err
}

// awaitWriters waits for the open transactions that have written to the inbox table. A running handler's inbox row is
// invisible until it commits, so the pages would miss it. Transactions that start later are ignored, because other
// consumers can keep starting them.
//
// A dialect needs the statement listWriters only if its query for a page does not itself wait for uncommitted rows.
func (f *call) awaitWriters(ctx context.Context) error {
	if f.listWriters == sqlrun.NoStatement {
		return nil
	}

	var earlier []string
	return awaitHandlers(ctx, func() (running bool, err error) {
		open, err := sqlrun.Query(ctx, f.db, f.listWriters, nil, sqlrun.Column[string])

		// The first poll lists the transactions to wait for. Later polls only remove from that list.
		if earlier != nil {
			open = slices.DeleteFunc(open, func(id string) bool { return !slices.Contains(earlier, id) })
		}
		earlier = open
		return len(open) > 0, err
	})
}

// readRenames returns when each consumer was renamed.
func (f *call) readRenames(ctx context.Context) (renames facts.Renames, err error) {
	err = f.inForgetTx(ctx, func(ctx context.Context) (err error) {
		renames, err = f.facts.ReadRenames(ctx)
		return err
	})
	return renames, err
}

// searchFormerName reports whether a record of the name former may make consumer skip a message. That requires the two
// names to differ by a service prefix, and the record to be older than consumer's rename.
func (f *call) searchFormerName(ctx context.Context, renames facts.Renames, consumer, former string) (bool, error) {
	isFormer := func(row forgetRow) bool {
		return renames.IsRowOfFormerName(consumer, facts.Row{Consumer: former, RowTime: row.recordedAt})
	}
	if !isFormer(forgetRow{}) { // even a row with the zero time does not count, so no page needs reading
		return false, nil
	}
	return f.lockAndSearch(ctx, former, isFormer)
}

// checkSuccessors fails if the name that is being forgotten may be the former name of a running consumer. That
// consumer, the successor, still relies on the former name's inbox rows to skip old messages.
func (f *call) checkSuccessors(ctx context.Context, renames facts.Renames) error {
	for successor := range renames {
		found, err := f.searchFormerName(ctx, renames, successor, f.consumer)
		if err != nil {
			return err
		}
		if !found {
			continue
		}

		if err := f.forgetGuard(successor).awaitPausedOrStopped(ctx); err != nil {
			return fmt.Errorf("consumer %q may have had this name before, and still use its records: %w", successor, err)
		}
	}

	return nil
}

// checkFormerNames fails if the consumer may still skip messages because of a former name. The database
// does not record that name, so each name that differs by a service prefix is examined.
func (f *call) checkFormerNames(ctx context.Context, renames facts.Renames) error {
	// The consumer may have gained a prefix: for "a/b/c", the candidates are "b/c" and "c".
	var names []string
	_, rest, hasPrefix := strings.Cut(f.consumer, "/")
	for hasPrefix {
		names = append(names, rest)
		_, rest, hasPrefix = strings.Cut(rest, "/")
	}

	// Or it may have lost one.
	for name := range renames {
		if strings.HasSuffix(name, "/"+f.consumer) {
			names = append(names, name)
		}
	}

	for _, former := range names {
		found, err := f.searchFormerName(ctx, renames, f.consumer, former)
		if err != nil {
			return err
		}
		if found {
			return fmt.Errorf("its own records are deleted, but it may also skip the older messages of %[1]q; if %[1]q is its former name, "+
				"forget that consumer too; if %[1]q belongs to another service and Config.NewService is set, start the rebuild", former)
		}
	}

	return nil
}
