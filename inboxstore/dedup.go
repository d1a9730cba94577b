package inboxstore

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file deduplicates deliveries in a SQL database. The handler's transaction first inserts an inbox row, which
// is unique by message ID and by idempotency key. If the insert succeeds, the message is new, and the commit
// records it as processed. If it conflicts, the state of the existing row decides the outcome. A message that
// Accept stored already has its row, and is fenced instead: updated to processed if the delivery's lease is still
// current.

// sqlDedup owns the inbox rows, which are the deduplication records.
type sqlDedup struct {
	db                  *sqlrun.Runner
	sql                 dedupStatements
	records             *storedTable
	lockWait            time.Duration
	lockWaitArg         any                    // lockWait as the argument of a statement
	searchPath          atomic.Pointer[string] // the last search path that insertOrRead read, or nil
	formerNamesWithRows sync.Map               // consumer to former name, while rows with that name remain
	allFormerNames      sync.Map               // consumer to former name, for dead hooks and intakes; never shrinks

	formerNamesWithHooks sync.Map // consumer to former name, if dead hooks may have committed under that name
}

// dedupStatements holds the statements that differ between the databases.
type dedupStatements struct {
	begin statementVariants // inserts an inbox row
	find  statementVariants // reads an inbox row by message ID or idempotency key

	// findHookRecords finds a compensated message, with the arguments and columns of find_inbox_rows; see
	// dedup_compensated.go.
	findHookRecords string

	// Only SQLite has these. Elsewhere they are [sqlrun.NoStatement], which does nothing and returns no row.
	leaseLeft      string // reads the time left on an inbox row's lease
	fenceInboxRows string // marks the inbox rows as processed, because SQLite's fence updates only inbox_stored

	hasKeylessBatch   bool // a faster insert of several rows exists for messages without idempotency keys
	hasFenceOne       bool // a faster fence exists for a single message
	hasRestoringFence bool // a form of that fence also restores the transaction's planner settings
	canBlockCommits   bool // a handler's own commit of a shared transaction can be made to fail
}

// statementVariants names a statement, and a cheaper statement with the same arguments and results for messages
// without an idempotency key.
type statementVariants struct{ general, keyless string }

// forKey returns the name of the cheapest statement for key.
func (v statementVariants) forKey(key inbox.Key) string {
	if key.IdempotencyKey == "" {
		return v.keyless
	}
	return v.general
}

// newSQLDedup returns the table whose statements db runs. lockWait is how long an insert waits for another delivery.
func newSQLDedup(db *sqlrun.Runner, records *storedTable, lockWait time.Duration) *sqlDedup {
	sql := dedupStatements{
		begin: statementVariants{general: "insert_inbox_row", keyless: db.FirstAvailable("insert_inbox_row_keyless", "insert_inbox_row")},
		find: statementVariants{
			general: "find_inbox_row",
			keyless: db.FirstAvailable("find_inbox_row_keyless", "find_inbox_row"),
		},
		findHookRecords:   db.FirstAvailable("find_hook_records", "find_inbox_rows"),
		leaseLeft:         db.FirstAvailable("read_lease_left"),
		fenceInboxRows:    db.FirstAvailable("mark_inbox_rows_processed"),
		hasKeylessBatch:   db.Has("insert_inbox_rows_keyless"),
		hasFenceOne:       db.Has("mark_processed_one"),
		hasRestoringFence: db.Has("mark_processed_one_restoring"),
		canBlockCommits:   db.Has("block_commit"),
	}

	return &sqlDedup{db: db, sql: sql, records: records, lockWait: lockWait, lockWaitArg: lockTimeout(lockWait)}
}

// States of an inbox row, as stored in inbox_messages.
const (
	inboxInserted  = "fresh" // not stored; insertOrRead returns it for a new row
	inboxProcessed = "p"
	inboxAccepted  = "a" // accepted but not yet processed; the message is in inbox_stored
	inboxLeased    = "l" // being handled outside a transaction
)

// maxInsertTries limits how often TryBegin attempts to insert the inbox row. It retries if the conflicting row has
// disappeared or had an expired lease. After the last attempt it reports InFlight, so the message is redelivered.
const maxInsertTries = 3

// TryBegin deduplicates a delivery by inserting its inbox row in the unit of work of ctx. The router
// and middleware.Inbox call it before the handler. Code that deduplicates without them calls it
// before any other statement in the transaction.
//
// If a [Subscriber] is delivering a message that Accept stored, TryBegin updates the existing row
// instead. The outcome is one of:
//   - [inbox.Fresh]: run the handler. The message counts as processed if the transaction commits.
//   - [inbox.Duplicate]: the consumer has already processed or accepted the message, or its dead hook
//     has compensated for it. A different message with the same ID has this outcome too, and the
//     router stores it as a dead letter.
//   - [inbox.InFlight]: roll back, because another delivery may be handling the message or may have
//     processed it. For example, that delivery holds a lease, or was still running when [LockWait]
//     expired.
//
// A serialization failure is returned as an error that wraps the driver's error. Call TryBegin
// again in a new transaction.
func (s *Store) TryBegin(ctx context.Context, key inbox.Key) (inbox.Outcome, error) {
	if err := errors.Join(key.Validate(), s.Validate()); err != nil {
		return inbox.InFlight, err
	}

	opts, err := delivery.BeginOptionsIn(ctx, key)
	if err != nil {
		return inbox.InFlight, err
	}

	return s.dedup.tryBegin(ctx, key, opts)
}

// tryBegin implements [Store.TryBegin]. A message that Accept stored already has an inbox row, so it is
// fenced. For any other message, tryBegin inserts that row.
func (s *sqlDedup) tryBegin(ctx context.Context, key inbox.Key, opts delivery.BeginOptions) (inbox.Outcome, error) {
	if acceptedClaim(s.db.Work(), key) != nil {
		outcomes, err := s.fence(ctx, []inbox.Key{key})
		return outcomes[0], err
	}

	outcome, _, err := s.deduplicate(ctx, key, opts)
	if err == nil && outcome == inbox.Fresh {
		return s.skipIfCompensated(ctx, key, opts)
	}
	return outcome, err
}

// deduplicate inserts the inbox row for key and returns the outcome for TryBegin. If another delivery has leased the
// message, it also returns the time left on that lease. A lock timeout means that another transaction is handling the
// message, so it gives InFlight instead of an error.
func (s *sqlDedup) deduplicate(
	ctx context.Context,
	key inbox.Key,
	opts delivery.BeginOptions,
) (outcome inbox.Outcome, left time.Duration, err error) {
	outcome, left, err = s.insertOrFind(ctx, key, opts)
	if errors.Is(err, delivery.ErrRowLocked) {
		return inbox.InFlight, 0, nil
	}
	return outcome, left, err
}

// insertOrFind implements deduplicate, but returns [delivery.ErrRowLocked] after a lock timeout.
//
// Besides the insert, it can delete a conflicting row whose lease has expired, and the new row of a stale retry. For a
// duplicate, it adds the original message to opts.Firsts.
func (s *sqlDedup) insertOrFind(
	ctx context.Context,
	key inbox.Key,
	opts delivery.BeginOptions,
) (outcome inbox.Outcome, left time.Duration, err error) {
	for range maxInsertTries {
		row, err := s.insertOrRead(ctx, key)
		if err != nil {
			return inbox.InFlight, 0, s.insertError(err)
		}

		switch state := row.state; {
		case state == inboxInserted:
			stale, err := s.undoInsertIfStale(ctx, key, opts)
			if err != nil {
				return inbox.InFlight, 0, s.insertError(err)
			}
			if stale {
				return inbox.InFlight, 0, nil
			}
			return inbox.Fresh, 0, nil

		case state == inboxLeased:
			freed, left, err := s.deleteExpiredLeases(ctx, key)
			if err != nil {
				return inbox.InFlight, 0, s.insertError(err)
			}
			if !freed && left > 0 {
				return inbox.InFlight, left, nil
			}

		case state == inboxAccepted && key.Claim != nil:
			// key.Claim shows that a subscriber is delivering this very row, but tryBegin has not fenced it, because
			// the subscriber uses another store. Reporting a duplicate would lose the message.
			return inbox.InFlight, 0, errOtherStore

		case isProcessedOrAccepted(state):
			opts.Firsts.Add(key, row.asOriginalOf(key))
			return inbox.Duplicate, 0, nil
		}

		// The conflicting row has disappeared, or its lease has expired, so the next insert can succeed.
	}

	return inbox.InFlight, 0, nil
}

// insertError returns the error that insertOrFind reports for a failed statement.
func (s *sqlDedup) insertError(err error) error {
	// Another delivery of the message has held its row for the whole lock timeout.
	if s.db.Work().Class(err) == dialect.LockTimeout {
		return delivery.ErrRowLocked
	}
	return wrap("begin", err)
}

// isProcessedOrAccepted reports whether an inbox row in this state makes a new delivery a duplicate.
func isProcessedOrAccepted(state string) bool {
	return state == inboxProcessed || state == inboxAccepted
}


// insertOrRead inserts the inbox row. It returns a row in the state inboxInserted, or the row that has prevented the
// insert. The state is "" if that row has been deleted since.
//
// The insert reports the state of an existing row only if that row has the same ID, and is the same message. Otherwise,
// or if the row was committed while the insert was waiting, a second query reads it. At Read Committed, that query
// sees the row.
//
// It also reads the connection's search path, stores it in s.searchPath, and passes it to keepTablesReachable. The path
// is cached only to save an allocation in the next call.
func (s *sqlDedup) insertOrRead(ctx context.Context, key inbox.Key) (inboxRow, error) {
	// The driver's interfaces move all of these to the heap, so they share one allocation.
	call := &struct {
		args        [6]any
		dest        [2]any
		found, path sqlrows.Text
	}{args: [6]any{s.lockWaitArg, key.Consumer, key.MessageID, key.Tenant, nullable(key.IdempotencyKey), knownid.Arg(key.Digest)}}

	// Scanning into a Text that already holds the same string allocates nothing. Both destinations therefore start
	// with their likeliest values: a new message, and the search path of the previous call. If the statement returns
	// no row, found stays invalid, and findRow decides.
	lastPath := deref(s.searchPath.Load())
	call.found.String = inboxInserted
	call.path.String = lastPath
	call.dest = [2]any{&call.found, &call.path}

	returnedRow, err := s.db.Row(ctx, s.sql.begin.forKey(key), call.args[:], call.dest[:]...)
	if err != nil {
		return inboxRow{}, err
	}

	if returnedRow {
		if call.path.String != lastPath {
			path := call.path.String
			s.searchPath.Store(&path)
		}
		if err := s.keepTablesReachable(ctx, call.path.String); err != nil {
			return inboxRow{}, err
		}
	}

	if call.found.Valid {
		return inboxRow{state: call.found.String, key: key}, nil
	}
	return s.findRow(ctx, key)
}

// keepTablesReachable ensures that later statements in the transaction find the library's tables, even if the handler
// changes search_path. path lists the schemas before the handler runs, as a PostgreSQL array such as "{public}".
func (s *sqlDedup) keepTablesReachable(ctx context.Context, path string) error {
	if !strings.HasPrefix(path, "{") { // the dialect has no schemas, or its statement does not return them
		return nil
	}
	return s.db.Work().KeepTables(ctx, path)
}

// Complete does nothing, because the row that [Store.TryBegin] inserted marks the message as
// processed when the transaction commits. The router and middleware.Inbox call it in that
// transaction after the handler has succeeded.
func (s *Store) Complete(context.Context, inbox.Key) error { return nil }

// Abandon reports whether a redelivery of a failed message will be handled again. It only reads, in
// a separate transaction. The router and middleware.Inbox call it if a handler has ended its
// transaction itself.
//
// It returns true unless the message is recorded as processed, for example because the handler
// committed the transaction before it failed. Abandon keeps that record, because handling the
// message again would repeat the committed writes.
func (s *Store) Abandon(ctx context.Context, key inbox.Key) (bool, error) {
	if err := s.Validate(); err != nil {
		return false, err
	}
	return s.dedup.isUnprocessed(ctx, key)
}

// isUnprocessed reports whether the message is still unprocessed. It reads in a separate transaction, and changes
// nothing.
//
// Store.Abandon uses it to detect a handler that has committed before it failed.
func (s *sqlDedup) isUnprocessed(ctx context.Context, key inbox.Key) (bool, error) {
	var row inboxRow
	err := s.db.InNewTxAllowingScans(ctx, func(ctx context.Context) (err error) {
		row, err = s.findRow(ctx, inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID})
		return err
	})
	if err != nil {
		return false, wrap("abandon", err)
	}

	// After a rollback, a different message can have taken the ID.
	return row.state != inboxProcessed || conflicts(row.key, key), nil
}

// Seen implements [storeapi.Dedup].
func (s sqlProtocol) Seen(ctx context.Context, key inbox.Key, firsts *delivery.Firsts) (bool, error) {
	if err := key.Validate(); err != nil {
		return false, err
	}
	if err := s.Validate(); err != nil {
		return false, err
	}

	if key.Claim != nil { // a claimed message has an inbox row but is not processed yet
		return false, nil
	}
	return s.dedup.seen(ctx, key, firsts)
}

// seen implements [sqlProtocol.Seen].
func (s *sqlDedup) seen(ctx context.Context, key inbox.Key, firsts *delivery.Firsts) (bool, error) {
	row, err := s.peekRow(ctx, key)
	if s.db.Work().Class(err) == dialect.Retryable { // the statement was prepared before a migration or a failover
		row, err = s.peekRow(ctx, key)
	}

	if errors.Is(err, errors.ErrUnsupported) { // the driver cannot query without a transaction
		return false, nil
	}
	if err != nil {
		return false, wrap("check for a duplicate", err)
	}

	if !isProcessedOrAccepted(row.state) {
		return false, nil
	}

	firsts.Add(key, row.asOriginalOf(key))
	return true, nil
}

// A delayed retry is stale if its delivery has lost the lease on its row. The message may have ended
// meanwhile and left no inbox row. For example, another replica may have run the dead hook, or a redelivery from the
// broker may have processed the message before Purge deleted its rows. The stale retry would then look like a new
// message. TryBegin therefore returns inbox.InFlight for it, and the handler does not run.

// retryClaim returns the subscriber's lease on the message if it is being delivered from the retry queue, and nil
// otherwise. The lease of a subscriber on another unit of work does not count.
//
// If key has no Claim, as is usual for a retry, the lease comes from opts.Claims, or else from the delivery in ctx.
func retryClaim(ctx context.Context, work *uow.UnitOfWork, key inbox.Key, opts delivery.BeginOptions) *rowClaim {
	if key.Claim == nil {
		key.Claim = opts.Claims[key.MessageID]
	}
	claim := deliveryClaim(ctx, key)
	if claim == nil || !claim.inRetryQueue || !claim.belongsTo(work) {
		return nil
	}
	return claim
}

// isAcked reports whether the delivery has been acked. An ack deletes the row of a delayed retry,
// and a middleware may ack before the handler runs. In that case the missing row does not mean that
// the message was processed, so the handler must still run.
func (c *rowClaim) isAcked() bool {
	select {
	case <-c.acked:
		return true
	default:
		return false
	}
}

// undoInsertIfStale reports whether key belongs to a stale retry. If so, it also deletes
// the inbox row that the caller has just inserted. Call it after that insert: an earlier check
// could miss a Purge that runs just before the insert.
func (s *sqlDedup) undoInsertIfStale(
	ctx context.Context,
	key inbox.Key,
	opts delivery.BeginOptions,
) (stale bool, err error) {
	claim := retryClaim(ctx, s.db.Work(), key, opts)
	if claim == nil {
		return false, nil
	}

	args := []any{key.Consumer, key.MessageID, claim.lease.Seq, claim.lease.Receipt}
	stillLeased, err := s.db.Row(ctx, "is_retry_leased", args, new(int))
	if err != nil {
		return false, err
	}
	if stillLeased || claim.isAcked() {
		return false, nil
	}

	// Delete the new row, so that it cannot commit and mark a message as processed whose handler has not run.
	err = s.db.WithoutScansThenRestore(func(ctx context.Context) error {
		return s.deleteInboxRow(ctx, key.Consumer, key.MessageID)
	})(ctx)
	return true, err
}

// lockUnhandled returns an error if the message is already processed or accepted, or is being
// handled. To find out, it inserts the message's inbox row and deletes it again. If it returns nil,
// concurrent deliveries of the message block until the transaction of ctx ends. If a different message is processed or
// accepted under the ID, the error is [delivery.ErrConflict].
//
// Callers use it before they mark a message as dead, which must not happen to a message that another delivery
// processes.
func (s *sqlDedup) lockUnhandled(ctx context.Context, key inbox.Key) error {
	firsts := new(delivery.Firsts)
	outcome, _, err := s.insertOrFind(ctx, key, delivery.BeginOptions{Firsts: firsts})
	if firsts.Of(key).Conflict {
		return delivery.ErrConflict
	}
	if err := requireFresh(outcome, err); err != nil {
		return err
	}

	// The row's unique key stays locked until the transaction ends.
	return s.deleteInboxRow(ctx, key.Consumer, key.MessageID)
}
