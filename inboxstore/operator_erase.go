package inboxstore

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"maps"
	"math"
	"regexp"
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

// This file finds the messages that an erasure selects: by ID, or by scanning the tables for a tenant. eraseMessage
// then erases each in a short transaction, with the plan from operator_erase_plan.go, unless operator_erase_page.go can
// erase it together with others. These terms are used:
//   - The caller is the handler or dead hook that has called Erase, if any. Its own messages are erased last.
//   - A stripped row has no content, and only records the erasure, so that ForgetProcessed keeps the inbox row.
//   - A source is one of the tenant's outbox messages, when the outbox is erased together with the inbox. A broker
//     does not transmit the tenant, so the inbox's copy of a source must be recognized by its ID and payload. A
//     message that may be such a copy, without proof, is not erased but reported as unverified.
//   - A "reused-" row holds a different payload that arrived with the ID of another message.
//   - An "ID#DIGEST" row holds a message under its ID plus a digest, because sharing a row could lose a message.
//     eraseDigestRows and digestIDPattern concern these rows, not the copies of sources.

// Erasure is the argument of [Store.Erase]. The alias is for programs in which a variable named
// inbox hides the package.
type Erasure = inbox.Erasure

// scanPageSize is the number of rows that one statement of an erasure's scan reads.
const scanPageSize = 3000

// Erase removes the payload, its digest, and the metadata, content type, source, ordering key and
// error texts of the selected messages, in every state. That includes the originals of edited
// messages. IDs, tenants and idempotency keys are kept, so duplicates are still skipped. A later
// message with an erased ID is not stored, whatever its content. The idempotency key of a dead
// message stays free for its correction.
//
// A processed message is marked as erased even if none of its data is stored, so that it is still
// skipped after [Store.ForgetProcessed]. The result does not count such a message.
//
// An unfinished or dead message is also canceled, and no dead hook runs. A running message loses
// its lease, so its handler cannot commit. If a handler's transaction has already locked the
// message, Erase waits for up to [LockWait]. If that is not enough, Erase continues with the other
// messages and then returns an error that matches [inbox.ErrInFlight] and [inbox.ErrErasureIncomplete].
// If the caller is itself a handler, Erase can return ErrInFlight earlier, so that concurrent erasures
// do not wait for each other.
//
// With [inbox.Erasure.FinishedOnly], unfinished and dead messages are spared instead. So is a finished
// message that has the consumer and ID of a spared one. The tenant's rate limits stay if any is spared.
//
// An erasure by tenant cannot find a message that has no tenant. If an unfinished or dead message may
// still get one, Erase counts it in [inbox.EraseResult.Unattributed], erases the others, and returns
// ErrErasureIncomplete. A dry run only counts it. So does a call from a handler, a dead hook or a
// transaction, because returning the error there would roll back the erasure on every retry.
//
// Erase uses a short transaction for each page of messages. After an error, the result counts the
// completed work, and it is safe to call Erase again. An erasure by tenant reads all stored messages and
// deduplication records.
//
// An erasure by ID includes the "reused-" rows of that ID; see [Store.Find]. Their IDs contain a hash
// of the payload, so such a row is deleted entirely once its original ID is erased. It stays if it
// reserves an idempotency key.
//
// An erasure without an ID also removes the tenant from the tables of package router/throttle, if they
// exist.
//
// A handler or dead hook can call Erase with its context. The transaction that finishes its message
// then erases that message. Erase uses the transaction of ctx for other messages only if that
// transaction locks them, as it always does on SQLite.
//
// The handler's message is processed, and a dead hook's message is canceled or spared. With a pool of one
// connection, Erase uses the transaction of ctx for all messages. A shared transaction is rolled
// back, and the handler runs again in a separate one.
//
// If several handlers erase the same tenant concurrently, one succeeds and cancels the messages of
// the others. They get ErrInFlight after half of LockWait, and must return it. On MySQL, MariaDB and
// SQLite, the connection's lock timeout replaces LockWait. MySQL and MariaDB can also report a deadlock.
//
// Erase fails before it changes anything if the role lacks a privilege on a table that can hold the data, or
// if PostgreSQL's row-level security restricts the role on such a table. A dry run needs only the SELECT
// privilege.
func (s *Store) Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	if err := s.Validate(); err != nil {
		return inbox.EraseResult{}, err
	}

	return s.eraser.erase(ctx, e)
}

// sqlErasure erases messages.
type sqlErasure struct {
	db        *sqlrun.Runner
	throttles *sqlrun.Runner // erases a tenant from the tables of package router/throttle
	locks     *lockLimiter
	records   *storedTable
	dedup     *sqlDedup
	facts     *sqlFacts
	failures  *sqlFailures
	listeners *listeners
	canceler  *canceler
}

// eraseParts are the components on which a [sqlErasure] builds.
type eraseParts struct {
	Locks     *lockLimiter
	Records   *storedTable
	Dedup     *sqlDedup
	Facts     *sqlFacts
	Failures  *sqlFailures
	Listeners *listeners
	Canceler  *canceler
}

// newSQLErasure returns the eraser whose statements db runs.
func newSQLErasure(db *sqlrun.Runner, parts eraseParts) *sqlErasure {
	return &sqlErasure{
		db:        db,
		throttles: sqlrun.New(db.Work(), "throttle_operator.sql"),
		locks:     parts.Locks,
		records:   parts.Records,
		dedup:     parts.Dedup,
		facts:     parts.Facts,
		failures:  parts.Failures,
		listeners: parts.Listeners,
		canceler:  parts.Canceler,
	}
}

// erase implements inboxstore.Store.Erase.
func (s *sqlErasure) erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	if err := e.Validate(); err != nil {
		return inbox.EraseResult{}, err
	}

	var noSources erasure.Sources
	r := s.newEraser(ctx, e, noSources)
	result, err := r.run(ctx)
	result.Unfinished = result.Unfinished[:min(len(result.Unfinished), erasure.MaxUnfinished)]
	if err != nil {
		return result, err
	}

	return result, unattributedError(ctx, s.db.Work(), e, slices.Collect(maps.Keys(r.unattributed)))
}

// eraseWithSources is like [sqlErasure.erase], but also erases the copies of sources; see [erasure.Inbox]. Its second result
// lists the unverified messages. It lists all unfinished messages, and only counts those of unknown tenant.
func (s *sqlErasure) eraseWithSources(
	ctx context.Context,
	e inbox.Erasure,
	sources erasure.Sources,
) (inbox.EraseResult, []erasure.Message, error) {
	if err := e.Validate(); err != nil {
		return inbox.EraseResult{}, nil, err
	}

	r := s.newEraser(ctx, e, sources)
	result, err := r.run(ctx)
	return result, r.unverified, err
}

func (s *sqlErasure) newEraser(ctx context.Context, e inbox.Erasure, sources erasure.Sources) *eraser {
	return &eraser{
		sqlErasure:     s,
		erasure:        e,
		sources:        sources,
		caller:         prepareCaller(ctx, s.db.Work(), e),
		visited:        map[messageRef]bool{},
		derived:        map[messageRef]string{},
		neededBySpared: map[messageRef]bool{},
		hasDigestRow:   map[messageRef]bool{},
		unattributed:   map[messageRef]bool{},
	}
}

// run performs the erasure. The result lists the unfinished messages in the order of their rows.
func (r *eraser) run(ctx context.Context) (inbox.EraseResult, error) {
	result, err := r.result(r.eraseAll(ctx))
	result.Unattributed = len(r.unattributed)
	slices.SortFunc(result.Unfinished, func(a, b inbox.UnfinishedMessage) int {
		return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Consumer, b.Consumer), cmp.Compare(a.MessageID, b.MessageID))
	})
	return result, err
}

// checkErase fails if the role cannot perform all of e. It changes nothing.
func (s *sqlErasure) checkErase(ctx context.Context, e inbox.Erasure) error {
	if err := e.Validate(); err != nil {
		return err
	}

	r := &eraser{sqlErasure: s, erasure: e}
	_, err := r.result(r.checkAccess(sqlrun.DetachIfPossible(ctx, s.db.Work())))
	return err
}

// eraser is the state of one call of Store.Erase.
type eraser struct {
	*sqlErasure
	eraseProgress
	erasure      inbox.Erasure
	caller       eraseCaller
	visited      map[messageRef]bool // the messages already visited, because several scans can find the same one
	stayedLocked []lockedMessage     // the messages that stayed locked, for a second attempt in eraseAll
	hasThrottles bool                // the erasure includes the tables of package router/throttle; checkAccess sets it

	// derived maps the messages whose IDs contain a hash to their original IDs, or to "" if that ID is not known yet.
	// deleteDerived deletes those that are erased.
	derived map[messageRef]string

	// neededBySpared holds the inbox rows under the delivered IDs of spared "ID#DIGEST" rows, which are spared too.
	// Such a row runs under the delivered ID, and would be skipped as a duplicate if that ID were erased.
	neededBySpared map[messageRef]bool
	// hasDigestRow holds the delivered IDs of all "ID#DIGEST" rows that the erasure has seen, whoever their tenant is.
	hasDigestRow map[messageRef]bool

	// unattributed holds the unfinished or dead messages whose tenant is unknown. They are not erased, although
	// they may be the tenant's.
	unattributed map[messageRef]bool

	sources    erasure.Sources   // the outbox messages whose copies are erased too
	unverified []erasure.Message // the possible copies of sources, which are reported but not erased
}

// lockedMessage is a message that was locked for too long, with the plan that could not be applied.
type lockedMessage struct {
	messageRef
	plan erasePlan
}

// eraseAll erases the selected messages in three steps: other messages in separate transactions, then those that
// stayed locked, and then the caller's own. The last two steps use the transaction of ctx. They come last, because
// its locks could block the separate transactions.
func (r *eraser) eraseAll(ctx context.Context) error {
	// detached lacks the caller's transaction, unless a second transaction would have to wait for the caller's, as on
	// SQLite.
	work := r.db.Work()
	detached := sqlrun.DetachIfPossible(ctx, work)
	if err := r.eraseOthers(detached); err != nil {
		return err
	}
	if err := r.deleteDerived(detached); err != nil {
		return err
	}

	// The caller's own transaction may hold the locks that the separate transactions have waited for. The blocked
	// messages therefore get a second attempt in that transaction. r.lockedCount restarts at zero, because
	// countResult counts each message that is still locked once more.
	callerHasOtherTx := sqlrun.InTransaction(ctx, work) && !sqlrun.InTransaction(detached, work)
	if callerHasOtherTx {
		r.lockedCount = 0
		for _, m := range r.stayedLocked {
			plan, err := r.eraseInCallersTx(m, r.locks.wait)
			if err := r.countResult(m.messageRef, plan, err); err != nil {
				return err
			}
		}
	}

	for _, m := range r.caller.messages {
		if err := r.eraseCallersMessage(ctx, m); err != nil {
			return err
		}
	}

	return nil
}

// eraseOthers erases the selected messages, except those of the calling handler. An erasure without an ID also marks
// the tenant's processed messages as erased, and deletes the tenant's rate limits.
func (r *eraser) eraseOthers(ctx context.Context) error {
	if err := r.checkAccess(ctx); err != nil {
		return err
	}

	if r.erasure.MessageID != "" {
		return r.eraseByID(ctx)
	}

	// No index starts with the tenant, so three tables are scanned: the stored messages, the failure counts and the
	// history of attempts. A message that only its broker retries appears only in the last two.
	for _, statement := range []string{"scan_messages", "scan_failures", "scan_attempts"} {
		if err := r.eraseScanned(ctx, statement); err != nil {
			return err
		}
	}

	// The remaining steps insert stripped rows and delete rate limits. Neither is counted, so a dry run has nothing more to
	// report.
	if r.erasure.DryRun {
		return nil
	}

	if err := r.markProcessed(ctx); err != nil {
		return err
	}

	// The rate limits still apply to the spared messages.
	if !r.hasThrottles || r.total.Spared > 0 {
		return nil
	}
	return r.eraseThrottles(ctx)
}

// checkAccess fails if the role cannot see or change all of the data. Each message has a separate transaction, so a
// missing privilege would otherwise show only at the first message that needs it, after others were erased.
func (r *eraser) checkAccess(ctx context.Context) error {
	db := r.db
	names := db.Work().Dialect().Names()
	tables := []string{
		names.Inbox, names.Stored, names.Failures,
		names.Version + "_attempts", names.Stored + "_throttles", names.Stored + "_rates",
	}
	if err := erasure.RequireAllRowsVisible(ctx, db.Work(), tables...); err != nil {
		return err
	}

	if r.erasure.DryRun {
		return nil
	}
	if err := schema.CheckErasure(ctx, db.Work(), storage.Inbox); err != nil {
		return err
	}

	if r.erasure.MessageID != "" {
		return nil
	}

	var err error
	r.hasThrottles, err = r.checkThrottles(ctx)
	return err
}

// countAttempts returns the number of recorded attempts of a message ID, by consumer and tenant.
func (r *eraser) countAttempts(ctx context.Context, id string) (map[string]map[string]int, error) {
	counts := map[string]map[string]int{}
	return counts, r.db.Each(ctx, "count_attempts", []any{id}, func(scan sqlrun.Scan) error {
		var consumer, tenant string
		var n int
		err := scan(&consumer, &tenant, &n)
		if counts[consumer] == nil {
			counts[consumer] = map[string]int{}
		}
		counts[consumer][tenant] = n
		return err
	})
}

// eraseByID erases the message for each consumer that has a row or a recorded attempt of it. It then erases the rows
// that have IDs derived from the message's: its "ID#DIGEST" rows and its "reused-" rows.
func (r *eraser) eraseByID(ctx context.Context) error {
	// This step reads the message's own attempts, so it must precede the erasure, which deletes them.
	if err := r.deleteDeliveredAttempts(ctx); err != nil {
		return err
	}

	var consumers []string
	id := r.erasure.MessageID
	err := r.db.Do(ctx, func(ctx context.Context) error {
		// The consumer is empty because only rows.allConsumers is used, which has the rows of all consumers.
		// eraseEach skips repeated consumers, and those that the erasure does not select.
		rows, err := r.facts.readMessage(ctx, "", id)
		if err != nil {
			return err
		}

		attempts, err := r.countAttempts(ctx, id)
		if err != nil {
			return err
		}

		consumers = slices.Sorted(maps.Keys(attempts))
		for _, row := range rows.allConsumers {
			consumers = append(consumers, row.Consumer)
		}

		// The consumer may have no row of its own, but a digest under the name of its dead hook or its former name.
		if r.erasure.Consumer != "" && len(consumers) > 0 {
			consumers = append(consumers, r.erasure.Consumer)
		}
		return nil
	}, uow.ReadOnly())
	if err != nil {
		return err
	}

	// An "ID#DIGEST" row that stays can need the message's own rows, so it must be known first.
	if r.erasure.FinishedOnly || r.erasure.Tenant != "" {
		if err := r.eraseDigestRows(ctx); err != nil {
			return err
		}
	}

	var own []messageRef
	for _, consumer := range consumers {
		own = append(own, messageRef{consumer: consumer, id: id})
	}
	if err := r.eraseEach(ctx, own); err != nil {
		return err
	}

	if err := r.eraseDigestRows(ctx); err != nil {
		return err
	}

	return r.eraseReused(ctx)
}

// eraseReused erases the "reused-" rows that hold other payloads with the message's ID.
func (r *eraser) eraseReused(ctx context.Context) error {
	const noLimit = math.MaxInt32
	var found []messageRef
	err := r.db.Do(ctx, func(ctx context.Context) (err error) {
		found, err = r.facts.findReused(ctx, r.erasure.Consumer, r.erasure.MessageID, noLimit)
		if err != nil {
			return err
		}

		replayed, err := r.findReplayed(ctx)
		found = append(found, replayed...)
		return err
	}, uow.ReadOnly())
	if err != nil {
		return err
	}

	for _, m := range found {
		r.noteIfReused(m, r.erasure.MessageID)
	}

	return r.eraseEach(ctx, found)
}

// eraseEach erases the messages that a scan or a lookup by ID has found, in order, and stops at the first error. It
// handles each message once. It skips the messages of the calling handler, and of consumers that the erasure does not
// select.
func (r *eraser) eraseEach(ctx context.Context, found []messageRef) error {
	var selected []messageRef
	for _, m := range found {
		isMarker := m.id == rowformat.RenameMarker || m.id == rowformat.SplitMarker // these rows are not messages
		if r.visited[m] || isMarker || !r.isInConsumerAndNotCaller(m) {
			continue
		}

		r.visited[m] = true
		selected = append(selected, m)
	}

	for page := range slices.Chunk(selected, erasePageSize) {
		// LoadShared queries the outbox for whether other messages share the ID, and does nothing if m has no source. It
		// must precede the page's transactions, inside which the query could need a second connection.
		for _, m := range page {
			if err := r.sourceOf(m.id).LoadShared(ctx); err != nil {
				return err
			}
		}

		if err := r.erasePage(ctx, page); err != nil {
			return err
		}
	}

	return nil
}

// eraseDigestRows erases the rows that hold the message under an ID of the form "ID#DIGEST", in the queues of all
// consumers. A delivery gets such a row if sharing the row of its ID could lose a message.
func (r *eraser) eraseDigestRows(ctx context.Context) error {
	var found []messageRef
	err := r.db.Do(ctx, func(ctx context.Context) error {
		found = nil // the transaction may be retried
		queues, err := r.records.listQueues(ctx)
		if err != nil {
			return err
		}

		for _, consumer := range consumersOf(queues) {
			ids, err := r.records.copyIDs(ctx, consumer, r.erasure.MessageID)
			if err != nil {
				return err
			}

			for _, id := range ids {
				found = append(found, messageRef{consumer: consumer, id: id})
			}
		}

		return nil
	}, uow.ReadOnly())
	if err != nil {
		return err
	}

	for _, m := range found {
		r.hasDigestRow[messageRef{consumer: m.consumer, id: r.erasure.MessageID}] = true
	}

	return r.eraseEach(ctx, found)
}

// eraseScanned erases the tenant's messages in the table that statement scans. It starts with the last row.
// Canceling a message unblocks the next one with its ordering key, which could otherwise start before it is erased
// too.
func (r *eraser) eraseScanned(ctx context.Context, statement string) error {
	rows, err := r.scan(ctx, statement)
	if err != nil {
		return err
	}

	var found []messageRef
	for _, row := range slices.Backward(rows) {
		// The original of an edited message is stored under its consumer's name plus a suffix, which OriginalOwner
		// removes. A real consumer's name can end with that suffix too, so both names are tried. If they are equal,
		// eraseEach skips the second.
		owner, _ := rowformat.OriginalOwner(row.consumer)
		for _, consumer := range []string{owner, row.consumer} {
			found = append(found, messageRef{consumer: rowformat.Consumer(consumer), id: row.id})
		}
	}

	// A spared "ID#DIGEST" row spares the rows of its delivered ID too, so it must be known first.
	if r.erasure.FinishedOnly {
		hasPlainID := func(m messageRef) bool { return !digestIDPattern.MatchString(m.id) }
		if err := r.eraseEach(ctx, slices.DeleteFunc(slices.Clone(found), hasPlainID)); err != nil {
			return err
		}
	}

	return r.eraseEach(ctx, found)
}

// scan reads one table in pages, and returns the tenant's rows and the rows that have the ID of a source. A
// concurrent replay cannot hide a row from the scan, because it gives the row a higher sequence number.
//
// scan also adds the unfinished rows whose tenant is unknown to r.unattributed.
func (r *eraser) scan(ctx context.Context, statement string) (selected []messageRef, _ error) {
	type scanned struct {
		messageRef
		seq, ofTenant   int64 // ofTenant is not 0 if the row belongs to the tenant
		tenantIsUnknown bool  // the message is unfinished or dead, and may still get a tenant
	}

	// Each page starts after last, so the first value must precede every row. MinInt64 would overflow if a driver
	// wrote it into the statement's text, before the cast to bigint.
	last := scanned{seq: -math.MaxInt64}
	for {
		// inbox_stored is paged by row number, and the other tables by consumer and message ID.
		args := []any{r.erasure.Tenant, last.consumer, last.id, scanPageSize}
		if statement == "scan_messages" {
			args = []any{r.erasure.Tenant, last.seq, scanPageSize}
		}

		page, err := sqlrun.Query(ctx, r.db, statement, args, func(scan sqlrun.Scan) (row scanned, err error) {
			var metadata *string // set for an unfinished message without a tenant
			var hasIdempotencyKey bool
			dest := []any{&row.seq, &row.consumer, &row.id, &row.ofTenant}
			if statement == "scan_messages" {
				dest = append(dest, &metadata, &hasIdempotencyKey)
			}
			if err := scan(dest...); err != nil {
				return row, err
			}

			if metadata != nil {
				_, origin := rowformat.Parse(row.consumer, row.id, nil, *metadata) // the header needs no payload
				row.tenantIsUnknown = mayHaveTenant(origin, hasIdempotencyKey)
			}
			return row, nil
		})

		for _, row := range page {
			last = row
			if row.ofTenant != 0 || r.sourceOf(row.id) != nil {
				selected = append(selected, row.messageRef)
			}

			m := messageRef{consumer: rowformat.Consumer(row.consumer), id: row.id}
			if row.tenantIsUnknown && r.isInConsumerAndNotCaller(m) {
				r.unattributed[m] = true
				r.spareDeliveredID(m)
			}
			if delivered, ok := deliveredRef(m); ok {
				r.hasDigestRow[delivered] = true
			}
		}

		if err != nil {
			return selected, err
		}
		if len(page) < scanPageSize {
			return selected, nil
		}
	}
}

// isInConsumerAndNotCaller reports whether m has the erasure's consumer, and does not belong to the calling handler.
func (r *eraser) isInConsumerAndNotCaller(m messageRef) bool {
	return (r.erasure.Consumer == "" || r.erasure.Consumer == m.consumer) && !slices.Contains(r.caller.messages, m)
}

// eraseOne erases a message in a separate transaction, and adds it to the result. A message that stays locked is saved in
// r.stayedLocked for a second attempt.
func (r *eraser) eraseOne(ctx context.Context, m messageRef) error {
	if r.caller.yieldsTo(m) {
		return r.eraseOrYield(ctx, m)
	}

	plan, err := r.eraseMessage(ctx, r.erasure, m, r.locks.wait)
	if r.isLockConflict(err) {
		r.stayedLocked = append(r.stayedLocked, lockedMessage{messageRef: m, plan: plan})
	}

	return r.countResult(m, plan, err)
}

// eraseInCallersTx erases a locked message in the caller's transaction. The lock may be the caller's, for
// example after a Cancel.
func (r *eraser) eraseInCallersTx(m lockedMessage, wait time.Duration) (erasePlan, error) {
	plan, err := r.eraseMessage(r.caller.ctx, r.erasure, m.messageRef, wait)
	if err != nil {
		return plan, err
	}

	// The first attempt, m.plan, found data to erase. If the caller's transaction sees no row at all, the message is
	// newer than its snapshot, so the lock was not the caller's. errRowsChanged makes the message count as still locked
	// instead of erased.
	invisible := plan.isEmpty() && !plan.messageExists
	if invisible && m.plan.counts.Messages > 0 {
		return plan, errRowsChanged
	}

	return plan, nil
}

// isLockConflict reports whether err means that another transaction locks the message, or keeps changing it.
func (r *eraser) isLockConflict(err error) bool {
	return r.db.Work().Class(err) == dialect.LockTimeout || errors.Is(err, errRowsChanged)
}

// countResult records the result of erasing one message. It returns err, unless the message was locked.
func (r *eraser) countResult(m messageRef, plan erasePlan, err error) error {
	if r.isLockConflict(err) {
		r.lockedCount++
		return nil
	}
	if err != nil {
		return err
	}

	r.addToResult(m, plan)
	return nil
}

// addToResult records that plan was applied to m, or needs no write.
func (r *eraser) addToResult(m messageRef, plan erasePlan) {
	r.add(plan.counts)
	for _, unfinished := range plan.unfinished {
		r.total.Unfinished = append(r.total.Unfinished, unfinished.UnfinishedMessage)
	}

	if plan.unverified {
		r.unverified = append(r.unverified, erasure.Message{Consumer: m.consumer, MessageID: m.id})
	}
	if plan.originalID != "" {
		r.derived[m] = plan.originalID
	}

	isSpared := plan.counts.Spared > 0
	if plan.unattributed {
		r.unattributed[m] = true
	}
	if isSpared || !plan.isEmpty() { // another row, an attempt or an outbox message has shown the tenant
		delete(r.unattributed, m)
	}

	if isSpared && plan.isCopy {
		r.sourceOf(m.id).Retain()
	}
	if isSpared || plan.unattributed {
		r.spareDeliveredID(m)
	}
}

// spareDeliveredID spares the inbox rows under the delivered ID of m, if m is an "ID#DIGEST" row and the erasure has
// FinishedOnly. Without their digest, m would be skipped as a duplicate when it runs.
func (r *eraser) spareDeliveredID(m messageRef) {
	delivered, ok := deliveredRef(m)
	if !ok || !r.erasure.FinishedOnly {
		return
	}

	r.neededBySpared[delivered] = true
	r.neededBySpared[messageRef{consumer: rowformat.DeadHookConsumer(m.consumer), id: delivered.id}] = true
}

// deliveredRef returns m under its delivered ID, and reports whether its own ID has the form "ID#DIGEST".
func deliveredRef(m messageRef) (messageRef, bool) {
	if !strings.Contains(m.id, "#") { // a scan asks for every row, and the pattern is much slower
		return messageRef{}, false
	}

	match := digestIDPattern.FindStringSubmatch(m.id)
	if match == nil {
		return messageRef{}, false
	}
	return messageRef{consumer: m.consumer, id: match[1]}, true
}

// eraseMessage erases one consumer's rows of one message, in the transaction of ctx or in a new one.
//
// wait is the lock timeout. eraseMessage starts again if the rows change between reading and locking them, and only
// plans if e is a dry run. It returns the plan, which only countResult adds to the result.
func (r *eraser) eraseMessage(
	ctx context.Context,
	e inbox.Erasure,
	m messageRef,
	wait time.Duration,
) (plan erasePlan, err error) {
	err = retryIfRowsChanged(func() error {
		return r.db.Do(ctx, func(ctx context.Context) error {
			plan = erasePlan{}
			rows, err := r.facts.readMessage(ctx, m.consumer, m.id)
			if err != nil {
				return err
			}

			attempts, err := r.countAttempts(ctx, m.id)
			if err != nil {
				return err
			}

			plan, err = r.planMessage(ctx, e, rows, attempts[m.consumer])
			if err != nil {
				return err
			}
			if e.DryRun || !plan.changesRows() {
				return nil
			}

			err = r.locks.withLockWait(ctx, wait, func() error { return r.applyErasure(ctx, e, rows, plan) })
			plan.originalID = originalIDOfDeletable(e, rows)
			return err
		}, eraseTxOption(e))
	})

	return plan, err
}

// planMessage returns what e does to one message, in the transaction of ctx. The plan holds only for the given rows.
// Whoever applies it locks and rereads them first, so FinishedOnly also spares a message that is replayed in between.
func (r *eraser) planMessage(ctx context.Context, e inbox.Erasure, c *messageRows, attempts map[string]int) (erasePlan, error) {
	plan, err := r.planWithSources(ctx, c, attempts)
	if err != nil {
		return plan, err
	}

	// An erasure without an ID notices the messages of unknown tenant in its scan.
	if e.MessageID != "" && e.Tenant != "" && plan.isEmpty() {
		plan.unattributed, err = r.hasUnknownTenant(ctx, c)
		if err != nil {
			return plan, err
		}
	}

	if !e.FinishedOnly {
		return plan, nil
	}

	// An erasure by ID also plans the record of a dead hook as a message. It belongs to the dead message.
	isHookOfUnfinished := rowformat.IsDeadHookConsumer(c.consumer) && hasUnfinished(c.allConsumers, c.consumer)
	isNeeded := isHookOfUnfinished || r.neededBySpared[c.ref()]
	if isNeeded && len(plan.unfinished) == 0 {
		return erasePlan{messageExists: plan.messageExists}, nil
	}
	return plan.sparingUnfinished(), nil
}

// hasUnknownTenant reports whether a message is unfinished or dead, and may still get a tenant.
func (r *eraser) hasUnknownTenant(ctx context.Context, c *messageRows) (bool, error) {
	row := c.currentRow()
	if c.inboxRow != nil || row == nil || row.isFinished() || row.Tenant != "" {
		return false, nil
	}

	stored, err := r.records.readRecord(ctx, row.Seq)
	if stored == nil {
		return false, err
	}
	return mayHaveTenant(stored.origin, row.IdempotencyKey != ""), nil
}

// eraseTxOption returns the option of a transaction that erases data, or only counts it in a dry run.
//
// An erasure reads a message's rows, and lockAndRecheck reads them again after locking them. At Read Committed, the
// second read sees what other transactions have committed since the first.
func eraseTxOption(e inbox.Erasure) uow.Option {
	if e.DryRun {
		return uow.ReadOnly()
	}
	return uow.At(sql.LevelReadCommitted)
}

// sourceOf returns the tenant's outbox messages that have the ID of an inbox row, or nil. For an ID of the form
// "ID#DIGEST", it also tries the ID without the digest.
func (r *eraser) sourceOf(id string) *erasure.Source {
	if source := r.sources[id]; source != nil || len(r.sources) == 0 {
		return source
	}
	if match := digestIDPattern.FindStringSubmatch(id); match != nil {
		return r.sources[match[1]]
	}
	return nil
}

// planWithSources is like planErasure, but also selects a message that is a copy of one of the tenant's outbox
// messages, its source. A message with the ID of a source is treated as follows:
//   - Without a tenant, it is erased if it has the source's payload. It is also erased if only error texts remain
//     of it, unless the source's ID is shared with other messages. Otherwise it is reported as unverified.
//   - With another tenant, it is never erased. It is reported as unverified if it has the source's payload, or if
//     the source is already erased, and so cannot be compared, and its ID is not shared.
func (r *eraser) planWithSources(
	ctx context.Context,
	rows *messageRows,
	attempts map[string]int,
) (erasePlan, error) {
	plan := planErasure(r.erasure, rows, attempts)
	source := r.sourceOf(rows.id)
	if source == nil || plan.tenant != "" { // the tenant is set if the message's own rows select it
		return plan, nil
	}

	// An empty Erasure selects the message whatever its tenant. The erasure's tenant is ruled out above, so any tenant
	// that the rows or attempts name is another one.
	anyTenantPlan := planErasure(inbox.Erasure{}, rows, attempts)
	hasTenant := func(tenant string) bool { return tenant != "" }
	ofOtherTenant := anyTenantPlan.tenant != "" || slices.ContainsFunc(slices.Collect(maps.Keys(attempts)), hasTenant)

	matches, err := r.hasSourcePayload(ctx, source, anyTenantPlan.rows)
	if err != nil {
		return plan, err
	}

	// A processed message may have left no payload to compare. It is then marked as erased only if its ID alone
	// identifies the source. Marking an unrelated message would keep it from being handled again after
	// ForgetProcessed.
	isCopyOfSource := !ofOtherTenant && (matches || source.IdentifiesCopy())
	anyTenantPlan.needsStrippedRow = anyTenantPlan.needsStrippedRow && isCopyOfSource
	onlyErrorTexts := anyTenantPlan.counts.Messages == 0 // a finished message may have left nothing else

	switch {
	case anyTenantPlan.isEmpty(): // no data is left to erase, so at most a stripped row is inserted
		plan.needsStrippedRow = anyTenantPlan.needsStrippedRow
		if isCopyOfSource {
			plan.digests = anyTenantPlan.digests
		}
	case ofOtherTenant:
		plan.unverified = matches || (source.Erased && !source.IDIsShared)
	case matches, onlyErrorTexts && !source.IDIsShared:
		plan = anyTenantPlan
		plan.isCopy = true
	default:
		plan.unverified = true
	}

	return plan, nil
}

// hasSourcePayload reports whether a message has the payload of source. All of its stored rows must have that payload,
// and there must be at least one. The exception is an edited message, for which one matching original is enough,
// because the edit may have changed the payload of the other rows.
func (r *eraser) hasSourcePayload(ctx context.Context, source *erasure.Source, rows []*fact) (bool, error) {
	all := len(rows) > 0
	for _, row := range rows {
		var same bool
		err := r.db.Each(ctx, "read_payload", []any{row.Seq}, func(scan sqlrun.Scan) error {
			var payload []byte
			err := scan(&payload)
			same = source.Matches(row.Topic, payload)
			return err
		})
		if err != nil {
			return same, err
		}
		if same && row.isOriginal {
			return true, nil
		}

		all = all && same
	}

	return all, nil
}

// digestIDPattern matches the ID of an "ID#DIGEST" row. The first group is the ID with which the broker delivered the
// message.
var digestIDPattern = regexp.MustCompile(`(?s)^(.+)#[0-9A-V]{26}$`)

// deleteDeliveredAttempts does nothing unless the erasure has an ID of the form "ID#DIGEST". Before the inbox stored
// the message under that ID, its attempts were recorded under the ID that the broker delivered. They hold error texts,
// so they are deleted and counted in r.total.Errors. A dry run only counts them.
//
// Several messages can share a delivered ID, so only the attempts with the consumer and tenant of the message's own
// attempts are deleted.
func (r *eraser) deleteDeliveredAttempts(ctx context.Context) error {
	e := r.erasure
	match := digestIDPattern.FindStringSubmatch(e.MessageID)
	if match == nil {
		return nil
	}

	var deleted int
	err := r.db.Do(ctx, func(ctx context.Context) error {
		deleted = 0 // the transaction may be retried
		own, err := r.countAttempts(ctx, e.MessageID)
		if err != nil {
			return err
		}

		deliveredID := match[1]
		delivered, err := r.countAttempts(ctx, deliveredID)
		if err != nil {
			return err
		}

		for consumer, tenants := range delivered {
			if e.FinishedOnly {
				rows, err := r.facts.readMessage(ctx, consumer, e.MessageID)
				if err != nil {
					return err
				}
				if isSpared := len(planErasure(e, rows, own[consumer]).unfinished) > 0; isSpared {
					continue
				}
			}

			for tenant, n := range tenants {
				selected := (e.Consumer == "" || e.Consumer == consumer) && (e.Tenant == "" || e.Tenant == tenant)
				if own[consumer][tenant] == 0 || !selected {
					continue
				}

				deleted += n
				if e.DryRun {
					continue
				}
				if _, err := r.db.Exec(ctx, "delete_tenant_attempts", consumer, deliveredID, tenant); err != nil {
					return err
				}
			}
		}

		return nil
	}, eraseTxOption(e))
	if err != nil {
		return err
	}

	r.total.Errors += deleted
	return nil
}
