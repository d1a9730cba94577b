package erase

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/cancel"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/facts"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/failures"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/retries"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/wakeup"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Eraser erases messages.
type Eraser struct {
	db        *sqlrun.Runner
	locks     *inboxtx.LockLimiter
	records   *record.Table
	dedup     *dedup.Table
	facts     *facts.Reader
	failures  *failures.Table
	listeners *wakeup.Listeners
	retries   *retries.Transitions
	canceler  *cancel.Canceler
}

// Parts are the components on which an [Eraser] builds.
type Parts struct {
	Locks     *inboxtx.LockLimiter
	Records   *record.Table
	Dedup     *dedup.Table
	Facts     *facts.Reader
	Failures  *failures.Table
	Listeners *wakeup.Listeners
	Retries   *retries.Transitions
	Canceler  *cancel.Canceler
}

// New returns an [Eraser] that loads its statements from files.
func New(files *sqlrun.Loader, parts Parts) *Eraser {
	db := files.Load("inbox_erase.sql")
	return &Eraser{
		db:        db,
		locks:     parts.Locks,
		records:   parts.Records,
		dedup:     parts.Dedup,
		facts:     parts.Facts,
		failures:  parts.Failures,
		listeners: parts.Listeners,
		retries:   parts.Retries,
		canceler:  parts.Canceler,
	}
}

// Erase implements inboxstore.Store.Erase.
func (s *Eraser) Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error) {
	if err := e.Validate(); err != nil {
		return inbox.EraseResult{}, err
	}

	var noSources erasure.Sources
	r := s.newCall(ctx, e, noSources)
	result, err := r.run(ctx)
	result.Unfinished = result.Unfinished[:min(len(result.Unfinished), erasure.MaxUnfinished)]
	if err != nil {
		return result, err
	}

	return result, unattributedError(ctx, s.db.Work(), e, slices.Collect(maps.Keys(r.unattributed)))
}

// EraseWithSources is like [Eraser.Erase], but also erases the copies of sources; see [erasure.Inbox]. Its second result
// lists the unverified messages. It lists all unfinished messages, and only counts those of unknown tenant.
func (s *Eraser) EraseWithSources(
	ctx context.Context,
	e inbox.Erasure,
	sources erasure.Sources,
) (inbox.EraseResult, []erasure.Message, error) {
	if err := e.Validate(); err != nil {
		return inbox.EraseResult{}, nil, err
	}

	r := s.newCall(ctx, e, sources)
	result, err := r.run(ctx)
	return result, r.unverified, err
}

func (s *Eraser) newCall(ctx context.Context, e inbox.Erasure, sources erasure.Sources) *call {
	return &call{
		Eraser:         s,
		erasure:        e,
		sources:        sources,
		caller:         prepareCaller(ctx, s.db.Work(), e),
		visited:        map[facts.Ref]bool{},
		derived:        map[facts.Ref]string{},
		neededBySpared: map[facts.Ref]bool{},
		hasDigestRow:   map[facts.Ref]bool{},
		unattributed:   map[facts.Ref]bool{},
	}
}

// run performs the erasure. The result lists the unfinished messages in the order of their rows.
func (r *call) run(ctx context.Context) (inbox.EraseResult, error) {
	result, err := r.result(r.eraseAll(ctx))
	result.Unattributed = len(r.unattributed)
	slices.SortFunc(result.Unfinished, func(a, b inbox.UnfinishedMessage) int {
		return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.Consumer, b.Consumer), cmp.Compare(a.MessageID, b.MessageID))
	})
	return result, err
}

// Check fails if the role cannot perform all of e. It changes nothing.
func (s *Eraser) Check(ctx context.Context, e inbox.Erasure) error {
	if err := e.Validate(); err != nil {
		return err
	}

	r := &call{Eraser: s, erasure: e}
	_, err := r.result(r.checkAccess(sqlrun.DetachIfPossible(ctx, s.db.Work())))
	return err
}

// call is the state of one call of Store.Erase.
type call struct {
	*Eraser
	eraseProgress
	erasure      inbox.Erasure
	caller       eraseCaller
	visited      map[facts.Ref]bool // the messages already visited, because several scans can find the same one
	stayedLocked []lockedMessage    // the messages that stayed locked, for a second attempt in eraseAll
	hasThrottles bool               // the erasure includes the tables of package router/throttle; checkAccess sets it

	// derived maps the messages whose IDs contain a hash to their original IDs, or to "" if that ID is not known yet.
	// deleteDerived deletes those that are erased.
	derived map[facts.Ref]string

	// neededBySpared holds the inbox rows under the delivered IDs of spared "ID#DIGEST" rows, which are spared too.
	// Such a row runs under the delivered ID, and would be skipped as a duplicate if that ID were erased.
	neededBySpared map[facts.Ref]bool
	// hasDigestRow holds the delivered IDs of all "ID#DIGEST" rows that the erasure has seen, whoever their tenant is.
	hasDigestRow map[facts.Ref]bool

	// unattributed holds the unfinished or dead messages whose tenant is unknown. They are not erased, although
	// they may be the tenant's.
	unattributed map[facts.Ref]bool

	sources    erasure.Sources   // the outbox messages whose copies are erased too
	unverified []erasure.Message // the possible copies of sources, which are reported but not erased
}

// lockedMessage is a message that was locked for too long, with the plan that could not be applied.
type lockedMessage struct {
	facts.Ref
	plan erasePlan
}

// eraseAll erases the selected messages in three steps: other messages in separate transactions, then those that
// stayed locked, and then the caller's own. The last two steps use the transaction of ctx. They come last, because
// its locks could block the separate transactions.
func (r *call) eraseAll(ctx context.Context) error {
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
			plan, err := r.eraseInCallersTx(m, r.locks.Wait)
			if err := r.countResult(m.Ref, plan, err); err != nil {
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
func (r *call) eraseOthers(ctx context.Context) error {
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
func (r *call) checkAccess(ctx context.Context) error {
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
func (r *call) countAttempts(ctx context.Context, id string) (map[string]map[string]int, error) {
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

// eraseEach erases the messages that a scan or a lookup by ID has found, in order, and stops at the first error. It
// handles each message once. It skips the messages of the calling handler, and of consumers that the erasure does not
// select.
func (r *call) eraseEach(ctx context.Context, found []facts.Ref) error {
	var selected []facts.Ref
	for _, m := range found {
		isMarker := m.ID == rowformat.RenameMarker || m.ID == rowformat.SplitMarker // these rows are not messages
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
			if err := r.sourceOf(m.ID).LoadShared(ctx); err != nil {
				return err
			}
		}

		if err := r.erasePage(ctx, page); err != nil {
			return err
		}
	}

	return nil
}

// isInConsumerAndNotCaller reports whether m has the erasure's consumer, and does not belong to the calling handler.
func (r *call) isInConsumerAndNotCaller(m facts.Ref) bool {
	return (r.erasure.Consumer == "" || r.erasure.Consumer == m.Consumer) && !slices.Contains(r.caller.messages, m)
}

// eraseOne erases a message in a separate transaction, and adds it to the result. A message that stays locked is saved in
// r.stayedLocked for a second attempt.
func (r *call) eraseOne(ctx context.Context, m facts.Ref) error {
	if r.caller.yieldsTo(m) {
		return r.eraseOrYield(ctx, m)
	}

	plan, err := r.eraseMessage(ctx, r.erasure, m, r.locks.Wait)
	if r.isLockConflict(err) {
		r.stayedLocked = append(r.stayedLocked, lockedMessage{Ref: m, plan: plan})
	}

	return r.countResult(m, plan, err)
}

// eraseInCallersTx erases a locked message in the caller's transaction. The lock may be the caller's, for
// example after a Cancel.
func (r *call) eraseInCallersTx(m lockedMessage, wait time.Duration) (erasePlan, error) {
	plan, err := r.eraseMessage(r.caller.ctx, r.erasure, m.Ref, wait)
	if err != nil {
		return plan, err
	}

	// The first attempt, m.plan, found data to erase. If the caller's transaction sees no row at all, the message is
	// newer than its snapshot, so the lock was not the caller's. cancel.ErrRowsChanged makes the message count as still locked
	// instead of erased.
	invisible := plan.isEmpty() && !plan.messageExists
	if invisible && m.plan.counts.Messages > 0 {
		return plan, cancel.ErrRowsChanged
	}

	return plan, nil
}

// isLockConflict reports whether err means that another transaction locks the message, or keeps changing it.
func (r *call) isLockConflict(err error) bool {
	return r.db.Work().Class(err) == dialect.LockTimeout || errors.Is(err, cancel.ErrRowsChanged)
}

// countResult records the result of erasing one message. It returns err, unless the message was locked.
func (r *call) countResult(m facts.Ref, plan erasePlan, err error) error {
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
func (r *call) addToResult(m facts.Ref, plan erasePlan) {
	r.add(plan.counts)
	for _, unfinished := range plan.unfinished {
		r.total.Unfinished = append(r.total.Unfinished, unfinished.UnfinishedMessage)
	}

	if plan.unverified {
		r.unverified = append(r.unverified, erasure.Message{Consumer: m.Consumer, MessageID: m.ID})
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
		r.sourceOf(m.ID).Retain()
	}
	if isSpared || plan.unattributed {
		r.spareDeliveredID(m)
	}
}

// spareDeliveredID spares the inbox rows under the delivered ID of m, if m is an "ID#DIGEST" row and the erasure has
// FinishedOnly. Without their digest, m would be skipped as a duplicate when it runs.
func (r *call) spareDeliveredID(m facts.Ref) {
	delivered, ok := deliveredRef(m)
	if !ok || !r.erasure.FinishedOnly {
		return
	}

	r.neededBySpared[delivered] = true
	r.neededBySpared[facts.Ref{Consumer: rowformat.DeadHookConsumer(m.Consumer), ID: delivered.ID}] = true
}

// deliveredRef returns m under its delivered ID, and reports whether its own ID has the form "ID#DIGEST".
func deliveredRef(m facts.Ref) (facts.Ref, bool) {
	if !strings.Contains(m.ID, "#") { // a scan asks for every row, and the pattern is much slower
		return facts.Ref{}, false
	}

	match := digestIDPattern.FindStringSubmatch(m.ID)
	if match == nil {
		return facts.Ref{}, false
	}
	return facts.Ref{Consumer: m.Consumer, ID: match[1]}, true
}

// eraseMessage erases one consumer's rows of one message, in the transaction of ctx or in a new one.
//
// wait is the lock timeout. eraseMessage starts again if the rows change between reading and locking them, and only
// plans if e is a dry run. It returns the plan, which only countResult adds to the result.
func (r *call) eraseMessage(
	ctx context.Context,
	e inbox.Erasure,
	m facts.Ref,
	wait time.Duration,
) (plan erasePlan, err error) {
	err = cancel.RetryIfRowsChanged(func() error {
		return r.db.Do(ctx, func(ctx context.Context) error {
			plan = erasePlan{}
			rows, err := r.facts.ReadMessage(ctx, m.Consumer, m.ID)
			if err != nil {
				return err
			}

			attempts, err := r.countAttempts(ctx, m.ID)
			if err != nil {
				return err
			}

			plan, err = r.planMessage(ctx, e, rows, attempts[m.Consumer])
			if err != nil {
				return err
			}
			if e.DryRun || !plan.changesRows() {
				return nil
			}

			err = r.locks.Do(ctx, wait, func() error { return r.applyErasure(ctx, e, rows, plan) })
			plan.originalID = originalIDOfDeletable(e, rows)
			return err
		}, eraseTxOption(e))
	})

	return plan, err
}

// planMessage returns what e does to one message, in the transaction of ctx. The plan holds only for the given rows.
// Whoever applies it locks and rereads them first, so FinishedOnly also spares a message that is replayed in between.
func (r *call) planMessage(ctx context.Context, e inbox.Erasure, c *facts.Message, attempts map[string]int) (erasePlan, error) {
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
	isHookOfUnfinished := rowformat.IsDeadHookConsumer(c.Consumer) && hasUnfinished(c.AllConsumers, c.Consumer)
	isNeeded := isHookOfUnfinished || r.neededBySpared[c.Ref()]
	if isNeeded && len(plan.unfinished) == 0 {
		return erasePlan{messageExists: plan.messageExists}, nil
	}
	return plan.sparingUnfinished(), nil
}

// hasUnknownTenant reports whether a message is unfinished or dead, and may still get a tenant.
func (r *call) hasUnknownTenant(ctx context.Context, c *facts.Message) (bool, error) {
	row := c.CurrentRow()
	if c.InboxRow != nil || row == nil || row.IsFinished() || row.Tenant != "" {
		return false, nil
	}

	stored, err := r.records.Read(ctx, row.Seq)
	if stored == nil {
		return false, err
	}
	return mayHaveTenant(stored.Origin, row.IdempotencyKey != ""), nil
}

// eraseTxOption returns the option of a transaction that erases data, or only counts it in a dry run.
//
// An erasure reads a message's rows, and LockAndRecheck reads them again after locking them. At Read Committed, the
// second read sees what other transactions have committed since the first.
func eraseTxOption(e inbox.Erasure) uow.Option {
	if e.DryRun {
		return uow.ReadOnly()
	}
	return uow.At(sql.LevelReadCommitted)
}

// digestIDPattern matches the ID of an "ID#DIGEST" row. The first group is the ID with which the broker delivered the
// message.
var digestIDPattern = regexp.MustCompile(`(?s)^(.+)#[0-9A-V]{26}$`)
