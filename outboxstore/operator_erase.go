package outboxstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file implements Erase, with the statements of outbox_erase.sql. Erase first collects candidates, the rows with
// the given message ID or tenant. It then reads the candidates in batches, and locks and erases the selected ones:
// those that match the whole request and are not yet erased.
//
// An erased row remains, without its data, so that duplicates are still detected.
//
// A candidate is gone if no row has its sequence number any more. Either the row was deleted, or a concurrent requeue
// has moved it to a new number. The eraser cannot tell which, so it treats the candidate as moved, and looks up its
// message ID again.
//
// Erase writes at Read Committed, so that a read after a lock wait sees the changes of the lock's holder.

// Erasure is the argument of [Store.Erase].
// The alias is for programs in which a variable named inbox hides the package.
type Erasure = inbox.Erasure

// Erase removes the payload, metadata, content type, source, ordering key and error texts of the
// selected messages. It covers every state, and the originals of edited messages. The topic, ID,
// tenant and idempotency key remain, so duplicates are still detected.
//
// Erase cancels the messages that are not yet published, including dead messages. A forwarder that
// has already claimed such a message loses its lease, but may still publish the copy in its memory.
// With FinishedOnly, Erase spares those messages instead, with their originals and error texts.
//
// Erase uses several short transactions. It uses the transaction of ctx only for messages that this
// transaction locks, as it always does on SQLite. Without a MessageID, it scans the whole table.
// Messages that are committed during the call may be missed. After an error, the result counts the
// data that was erased so far, and it is safe to call Erase again.
//
// Erase fails before it changes anything if the role lacks a privilege that it can need, or if PostgreSQL's
// row-level security can hide outbox rows or attempts from the role. A dry run needs only SELECT privileges.
func (s *Store) Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	var noSources erasure.Sources
	result, err := s.erase(ctx, e, noSources)

	result.Unfinished = result.Unfinished[:min(len(result.Unfinished), erasure.MaxUnfinished)]
	return result, err
}

// erase is like Erase, but also spares the retained sources, and lists all unfinished messages. [New] exposes it to
// package erasure.
func (s *Store) erase(ctx context.Context, e inbox.Erasure, sources erasure.Sources) (inbox.EraseResult, error) {
	if err := errors.Join(e.Validate(), s.Validate()); err != nil {
		return inbox.EraseResult{}, err
	}
	return s.operator.erase(ctx, e, sources)
}

// checkErase fails if the role cannot perform all of e. It changes nothing. [New] exposes it to package erasure.
func (s *Store) checkErase(ctx context.Context, e inbox.Erasure) error {
	if err := errors.Join(e.Validate(), s.Validate()); err != nil {
		return err
	}

	x := &eraser{operator: &s.operator, Erasure: e}
	err := x.checkAccess(sqlrun.DetachIfPossible(ctx, s.UnitOfWork()))
	return wrap("erase", err)
}

// erase runs an [eraser], and wakes the forwarders if it has canceled messages.
func (o *sqlOperator) erase(ctx context.Context, e inbox.Erasure, sources erasure.Sources) (inbox.EraseResult, error) {
	x := &eraser{operator: o, Erasure: e, sources: sources, spared: map[string][]string{}, callerCtx: ctx}

	// Use short, separate transactions, unless they would wait for the caller's, as on SQLite.
	err := x.run(sqlrun.DetachIfPossible(ctx, o.db.Work()))

	// Canceled rows may have unblocked ordering keys, even if the erasure then failed.
	if x.result.Canceled > 0 && !e.DryRun {
		o.queue.WakeEverywhere(ctx)
	}

	slices.SortFunc(x.result.Unfinished, func(a, b inbox.UnfinishedMessage) int { return cmp.Compare(a.Seq, b.Seq) })
	return x.result, wrap("erase", err)
}

const (
	// eraseScanRows is the number of rows that one query of an erasure scans.
	eraseScanRows = 5000
	// eraseBatchRows is the number of messages that one transaction erases.
	eraseBatchRows = 200
)

// eraser is the state of one Erase call.
type eraser struct {
	inbox.Erasure
	operator *sqlOperator
	result   inbox.EraseResult

	sources erasure.Sources     // nil unless the inbox is erased too
	spared  map[string][]string // the topics of the spared messages, by message ID

	// callerCtx is the context that was passed to Erase. Its transaction, if any, is used for rows that it has locked.
	callerCtx context.Context
}

// erasableRow holds the fields by which an erasure selects a row. A candidate has only seq and id, and
// [eraser.readCandidates] supplies the rest.
type erasableRow struct {
	seq               int64
	topic, id, tenant string
	state             string
	isEditOriginal    bool
	erased            bool
}

// scanErasableRow reads a row of the statement "read_rows".
func scanErasableRow(scan sqlrun.Scan) (r erasableRow, err error) {
	err = scan(&r.seq, &r.topic, &r.id, &r.tenant, &r.state, &r.isEditOriginal, &r.erased)
	return r, err
}

// selectedBy reports whether e matches the row, and the row is not yet erased.
func (r erasableRow) selectedBy(e inbox.Erasure) bool {
	matchesID := e.MessageID == "" || e.MessageID == r.id
	matchesTenant := e.Tenant == "" || e.Tenant == r.tenant
	return !r.erased && matchesID && matchesTenant && r.matchesTopic(e.Topic)
}

// matchesTopic reports whether the row belongs to topic. An empty topic matches every row.
func (r erasableRow) matchesTopic(topic string) bool {
	if topic == "" || topic == r.topic {
		return true
	}
	if !r.isEditOriginal {
		return false
	}

	// Edit saves the original of a message in a separate row, under the message's topic (owner) plus a suffix. If the
	// result would exceed MaxTopic, MySQL truncates the topic to make room for the suffix. Only a prefix of the topic
	// is then left to compare.
	owner, _ := rowformat.OriginalOwner(r.topic)
	mayBeTruncated := len(r.topic) == MaxTopic
	return topic == owner || (mayBeTruncated && strings.HasPrefix(topic, owner))
}

// isFinished reports whether the row is published or canceled. Erasing any other row cancels it.
func (r erasableRow) isFinished() bool {
	state := State(r.state)
	return state == Forwarded || state == stateCanceled
}

// listEntry returns the row's entry in [inbox.EraseResult.Unfinished].
func (r erasableRow) listEntry() inbox.UnfinishedMessage {
	state, _ := findingState(State(r.state), time.Time{}, time.Time{})
	return inbox.UnfinishedMessage{State: state, Topic: r.topic, MessageID: r.id, Seq: r.seq}
}

// countErased adds rows to the counts in result. Each row must still have its state from before the erasure, because
// that state shows whether this erasure is the one that cancels the message.
func countErased(result *inbox.EraseResult, rows ...erasableRow) {
	for _, r := range rows {
		result.Messages++
		if !r.isFinished() {
			result.Canceled++
		}
	}
}

// recordErased counts rows like countErased, and lists those that the erasure cancels.
func (x *eraser) recordErased(rows []erasableRow) {
	countErased(&x.result, rows...)

	for _, r := range rows {
		if !r.isFinished() {
			x.result.Unfinished = append(x.result.Unfinished, r.listEntry())
		}
	}
}

// run erases the selected messages, and then their attempt history, whose error texts can contain personal data. It
// adds its counts to x.result. A dry run only counts.
func (x *eraser) run(ctx context.Context) error {
	if err := x.checkAccess(ctx); err != nil {
		return err
	}

	var err error
	if x.MessageID != "" {
		err = x.eraseByID(ctx, x.MessageID)
	} else {
		err = x.eraseByTenant(ctx)
	}
	if err != nil {
		return err
	}

	// The history comes last. Until a message is erased, a forwarder can reject it again and add another entry.
	return x.eraseAttempts(ctx)
}

// checkAccess fails if this role cannot see or change all of the data. The erasure would otherwise stop after
// it has erased only a part of the data.
func (x *eraser) checkAccess(ctx context.Context) error {
	db := x.operator.eraseSQL
	names := db.Work().Dialect().Names()
	if err := erasure.RequireAllRowsVisible(ctx, db.Work(), names.Outbox, names.Version+"_attempts"); err != nil {
		return err
	}
	if x.DryRun {
		return nil
	}

	return schema.CheckErasure(ctx, db.Work(), storage.Outbox)
}

// eraseByID erases the selected rows that have the given message ID. A concurrent requeue gives a row a new
// number, so the lookup is repeated until no row has moved.
func (x *eraser) eraseByID(ctx context.Context, id string) error {
	for {
		rows, err := x.candidatesByID(ctx, id)
		if err != nil {
			return err
		}

		moved, err := x.eraseCandidates(ctx, rows)
		if err != nil {
			return err
		}
		if len(moved) == 0 {
			return nil
		}
	}
}

// candidatesByID returns a candidate for each row with the message ID id. There can be several: one for each topic, and
// the originals of edited messages.
func (x *eraser) candidatesByID(ctx context.Context, id string) ([]erasableRow, error) {
	found, err := x.operator.findRows(ctx, inbox.Lookup{MessageID: id})
	if err != nil {
		return nil, err
	}

	rows := make([]erasableRow, len(found))
	for i, f := range found {
		rows[i] = erasableRow{seq: f.Seq, id: id}
	}

	return rows, nil
}

// eraseByTenant erases the selected rows of x.Tenant. It finds them by scanning the table in sequence order. A requeue
// only raises a row's number, so the scan sees every row under its old or its new number. If a row moves after the scan
// has seen it, eraseByID finds the row again.
func (x *eraser) eraseByTenant(ctx context.Context) error {
	candidates, err := x.candidatesByTenant(ctx)
	if err != nil {
		return err
	}

	// Erase the newest rows first. Canceling a row unblocks the next row of its ordering key, which a forwarder could
	// otherwise publish before the erasure reaches it.
	slices.Reverse(candidates)
	moved, err := x.eraseCandidates(ctx, candidates)
	if err != nil {
		return err
	}

	for _, row := range moved {
		if err := x.eraseByID(ctx, row.id); err != nil {
			return err
		}
	}

	return nil
}

// candidatesByTenant returns the sequence numbers and message IDs of the tenant's rows, in sequence order.
//
// It reads the whole table in chunks, to keep each query short. For each chunk, find_chunk_end finds the number of the last
// row, and list_rows_of_tenant returns the tenant's rows up to that number.
func (x *eraser) candidatesByTenant(ctx context.Context) ([]erasableRow, error) {
	scanCandidate := func(scan sqlrun.Scan) (r erasableRow, err error) {
		err = scan(&r.seq, &r.id)
		return r, err
	}

	var candidates []erasableRow

	// Start below all rows, but not at MinInt64. Some drivers write arguments into the SQL text, where the cast in
	// $1::bigint applies before the minus sign, and overflows.
	after := int64(-math.MaxInt64)
	for after < math.MaxInt64 {
		end := int64(math.MaxInt64) // stays unchanged if the table ends within this chunk

		// The second argument is an OFFSET, so the chunk's last row is at its size minus 1.
		if err := x.queryRow(ctx, "find_chunk_end", []any{after, eraseScanRows - 1}, &end); err != nil {
			return nil, err
		}

		rows, err := sqlrun.Query(ctx, x.operator.eraseSQL, "list_rows_of_tenant", []any{after, end, x.Tenant}, scanCandidate)
		if err != nil {
			return nil, err
		}

		candidates = append(candidates, rows...)
		after = end
	}

	return candidates, nil
}

// eraseCandidates erases the selected rows among the candidates, in one write transaction per batch, and counts them in
// x.result. It returns the candidates that are gone, so that the caller can look for them under new numbers. A dry run
// only counts the rows, and returns no candidates.
func (x *eraser) eraseCandidates(ctx context.Context, candidates []erasableRow) (moved []erasableRow, err error) {
	if x.FinishedOnly {
		if err := x.findSpared(ctx, candidates); err != nil {
			return nil, err
		}
	}

	for batch := range slices.Chunk(candidates, eraseBatchRows) {
		// Read without locks first, so that only the selected rows are locked.
		var rows, gone []erasableRow
		err := x.operator.eraseSQL.Do(ctx, func(ctx context.Context) (err error) {
			rows, gone, err = x.readCandidates(ctx, batch)
			return err
		}, uow.ReadOnly())
		if err != nil {
			return nil, err
		}

		if x.DryRun {
			x.recordErased(rows)
			continue
		}

		moved = append(moved, gone...)
		if len(rows) == 0 {
			continue
		}

		var erased []erasableRow
		write := func(ctx context.Context) (err error) {
			erased, gone, err = x.lockAndErase(ctx, rows)
			return err
		}

		err = x.operator.eraseSQL.Do(ctx, write, uow.At(sql.LevelReadCommitted))

		// The caller may have called Cancel and then Erase in one transaction. That transaction then holds the row's
		// lock until Erase has returned, so the separate transaction above times out. Only the caller's transaction can
		// erase such a row, so repeat the write there.
		work := x.operator.db.Work()
		if work.Class(err) == dialect.LockTimeout && sqlrun.InTransaction(x.callerCtx, work) {
			err = x.operator.eraseSQL.Do(x.callerCtx, write)

			// Report no rows as moved. The caller's changes are uncommitted, so a lookup outside its transaction would
			// find the same rows again, and eraseByID would never end.
			gone = nil
		}
		if err != nil {
			return nil, err
		}

		moved = append(moved, gone...)
		x.recordErased(erased)
	}

	return moved, nil
}

// readCandidates returns the current versions of the selected candidates, and the candidates that are gone. With
// FinishedOnly, it leaves out the rows of spared messages, and records those messages in x.
func (x *eraser) readCandidates(ctx context.Context, candidates []erasableRow) (selected, gone []erasableRow, err error) {
	rows, err := sqlrun.All(ctx, x.operator.eraseSQL, "read_rows", []any{sqlrun.JSON(seqsOf(candidates))}, scanErasableRow)
	if err != nil {
		return nil, nil, err
	}

	present := map[int64]bool{}
	for _, r := range rows {
		present[r.seq] = true
		if r.selectedBy(x.Erasure) {
			selected = append(selected, r)
		}
	}

	if x.FinishedOnly {
		x.spareUnfinished(selected)
		selected = slices.DeleteFunc(selected, x.isSpared)
	}

	gone = slices.DeleteFunc(slices.Clone(candidates), func(r erasableRow) bool { return present[r.seq] })
	return selected, gone, nil
}

// lockAndErase locks the candidates and reads them again, because they may have changed since the read without locks.
// For those that are still selected, it removes the data, and cancels the unpublished ones. It returns those rows with
// their earlier state, and the candidates that are gone.
func (x *eraser) lockAndErase(ctx context.Context, candidates []erasableRow) (erased, gone []erasableRow, err error) {
	// "lock_rows" locks the candidates' rows until the transaction ends. SQLite has no such statement, because it allows
	// only one writer at a time.
	if x.operator.mustLockForErase {
		timeout := formatLockTimeout(x.operator.table.limits.lockWait)
		if _, err := x.operator.eraseSQL.Exec(ctx, "lock_rows", timeout, sqlrun.JSON(seqsOf(candidates))); err != nil {
			return nil, nil, err
		}
	}

	erased, gone, err = x.readCandidates(ctx, candidates)
	if err != nil {
		return nil, nil, err
	}
	if len(erased) == 0 {
		return nil, gone, nil
	}

	// "erase_rows" also ends the rows' leases, so a forwarder that is publishing one of them cannot store another error.
	if _, err := x.operator.eraseSQL.Exec(ctx, "erase_rows", sqlrun.JSON(seqsOf(erased))); err != nil {
		return nil, nil, err
	}

	return erased, gone, nil
}

// queryRow runs a query that returns at most one row. It leaves dest unchanged if there is none.
func (x *eraser) queryRow(ctx context.Context, statement string, args []any, dest ...any) error {
	_, err := sqlrun.Query(ctx, x.operator.eraseSQL, statement, args, func(scan sqlrun.Scan) (struct{}, error) {
		return struct{}{}, scan(dest...)
	})
	return err
}

// seqsOf returns the distinct sequence numbers of rows, sorted.
func seqsOf(rows []erasableRow) []int64 {
	seqs := make([]int64, len(rows))
	for i, r := range rows {
		seqs[i] = r.seq
	}
	return sortedDistinct(seqs)
}
