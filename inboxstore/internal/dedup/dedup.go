package dedup

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// Table owns the inbox rows, which are the deduplication records.
type Table struct {
	db                  *sqlrun.Runner
	sql                 statements
	records             *record.Table
	lockWait            time.Duration
	lockWaitArg         any                    // lockWait as the argument of a statement
	searchPath          atomic.Pointer[string] // the last search path that InsertOrRead read, or nil
	formerNamesWithRows sync.Map               // consumer to former name, while rows with that name remain
	allFormerNames      sync.Map               // consumer to former name, for dead hooks and intakes; never shrinks

	formerNamesWithHooks sync.Map // consumer to former name, if dead hooks may have committed under that name
}

// statements holds the statements that differ between the databases.
type statements struct {
	begin statementVariants // inserts an inbox row
	find  statementVariants // reads an inbox row by message ID or idempotency key

	// findHookRecords finds a compensated message, with the arguments and columns of find_inbox_rows; see
	// compensated.go.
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

// NewTable returns a [Table] that loads its statements from files. lockWait is how long an insert waits for another delivery.
func NewTable(files *sqlrun.Loader, records *record.Table, lockWait time.Duration) *Table {
	db := files.Load("inbox_dedup.sql")
	sql := statements{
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

	return &Table{db: db, sql: sql, records: records, lockWait: lockWait, lockWaitArg: inboxtx.LockTimeout(lockWait)}
}

// States of an inbox row, as stored in inbox_messages.
const (
	Inserted  = "fresh" // not stored; InsertOrRead returns it for a new row
	Processed = "p"
	Accepted  = "a" // accepted but not yet processed; the message is in inbox_stored
	Leased    = "l" // being handled outside a transaction
)

// maxInsertTries limits how often TryBegin attempts to insert the inbox row. It retries if the conflicting row has
// disappeared or had an expired lease. After the last attempt it reports InFlight, so the message is redelivered.
const maxInsertTries = 3

// TryBegin implements [inboxstore.Store.TryBegin]. A message that Accept stored already has an inbox row, so it is
// fenced. For any other message, TryBegin inserts that row.
func (s *Table) TryBegin(ctx context.Context, key inbox.Key, opts delivery.BeginOptions) (inbox.Outcome, error) {
	if rowclaim.Accepted(s.db.Work(), key) != nil {
		outcomes, err := s.fence(ctx, []inbox.Key{key})
		return outcomes[0], err
	}

	outcome, _, err := s.Deduplicate(ctx, key, opts)
	if err == nil && outcome == inbox.Fresh {
		return s.SkipIfCompensated(ctx, key, opts)
	}
	return outcome, err
}

// Deduplicate inserts the inbox row for key and returns the outcome for TryBegin. If another delivery has leased the
// message, it also returns the time left on that lease. A lock timeout means that another transaction is handling the
// message, so it gives InFlight instead of an error.
func (s *Table) Deduplicate(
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

// insertOrFind implements Deduplicate, but returns [delivery.ErrRowLocked] after a lock timeout.
//
// Besides the insert, it can delete a conflicting row whose lease has expired, and the new row of a stale retry. For a
// duplicate, it adds the original message to opts.Firsts.
func (s *Table) insertOrFind(
	ctx context.Context,
	key inbox.Key,
	opts delivery.BeginOptions,
) (outcome inbox.Outcome, left time.Duration, err error) {
	for range maxInsertTries {
		row, err := s.InsertOrRead(ctx, key)
		if err != nil {
			return inbox.InFlight, 0, s.insertError(err)
		}

		switch state := row.State; {
		case state == Inserted:
			stale, err := s.undoInsertIfStale(ctx, key, opts)
			if err != nil {
				return inbox.InFlight, 0, s.insertError(err)
			}
			if stale {
				return inbox.InFlight, 0, nil
			}
			return inbox.Fresh, 0, nil

		case state == Leased:
			freed, left, err := s.deleteExpiredLeases(ctx, key)
			if err != nil {
				return inbox.InFlight, 0, s.insertError(err)
			}
			if !freed && left > 0 {
				return inbox.InFlight, left, nil
			}

		case state == Accepted && key.Claim != nil:
			// key.Claim shows that a subscriber is delivering this very row, but TryBegin has not fenced it, because
			// the subscriber uses another store. Reporting a duplicate would lose the message.
			return inbox.InFlight, 0, errOtherStore

		case IsProcessedOrAccepted(state):
			opts.Firsts.Add(key, row.asOriginalOf(key))
			return inbox.Duplicate, 0, nil
		}

		// The conflicting row has disappeared, or its lease has expired, so the next insert can succeed.
	}

	return inbox.InFlight, 0, nil
}

// insertError returns the error that insertOrFind reports for a failed statement.
func (s *Table) insertError(err error) error {
	// Another delivery of the message has held its row for the whole lock timeout.
	if s.db.Work().Class(err) == dialect.LockTimeout {
		return delivery.ErrRowLocked
	}
	return inboxtx.Wrap("begin", err)
}

// IsProcessedOrAccepted reports whether an inbox row in this state makes a new delivery a duplicate.
func IsProcessedOrAccepted(state string) bool {
	return state == Processed || state == Accepted
}

// InsertOrRead inserts the inbox row. It returns a row in the state Inserted, or the row that has prevented the
// insert. The state is "" if that row has been deleted since.
//
// The insert reports the state of an existing row only if that row has the same ID, and is the same message. Otherwise,
// or if the row was committed while the insert was waiting, a second query reads it. At Read Committed, that query
// sees the row.
//
// It also reads the connection's search path, stores it in s.searchPath, and passes it to keepTablesReachable. The path
// is cached only to save an allocation in the next call.
func (s *Table) InsertOrRead(ctx context.Context, key inbox.Key) (Row, error) {
	// The driver's interfaces move all of these to the heap, so they share one allocation.
	call := &struct {
		args        [6]any
		dest        [2]any
		found, path sqlrows.Text
	}{args: [6]any{s.lockWaitArg, key.Consumer, key.MessageID, key.Tenant, inboxtx.Nullable(key.IdempotencyKey), knownid.Arg(key.Digest)}}

	// Scanning into a Text that already holds the same string allocates nothing. Both destinations therefore start
	// with their likeliest values: a new message, and the search path of the previous call. If the statement returns
	// no row, found stays invalid, and Find decides.
	lastPath := inboxtx.Deref(s.searchPath.Load())
	call.found.String = Inserted
	call.path.String = lastPath
	call.dest = [2]any{&call.found, &call.path}

	returnedRow, err := s.db.Row(ctx, s.sql.begin.forKey(key), call.args[:], call.dest[:]...)
	if err != nil {
		return Row{}, err
	}

	if returnedRow {
		if call.path.String != lastPath {
			path := call.path.String
			s.searchPath.Store(&path)
		}
		if err := s.keepTablesReachable(ctx, call.path.String); err != nil {
			return Row{}, err
		}
	}

	if call.found.Valid {
		return Row{State: call.found.String, Key: key}, nil
	}
	return s.Find(ctx, key)
}

// keepTablesReachable ensures that later statements in the transaction find the library's tables, even if the handler
// changes search_path. path lists the schemas before the handler runs, as a PostgreSQL array such as "{public}".
func (s *Table) keepTablesReachable(ctx context.Context, path string) error {
	if !strings.HasPrefix(path, "{") { // the dialect has no schemas, or its statement does not return them
		return nil
	}
	return s.db.Work().KeepTables(ctx, path)
}

// IsUnprocessed reports whether the message is still unprocessed. It reads in a separate transaction, and changes
// nothing.
//
// Store.Abandon uses it to detect a handler that has committed before it failed.
func (s *Table) IsUnprocessed(ctx context.Context, key inbox.Key) (bool, error) {
	var row Row
	err := s.db.InNewTxAllowingScans(ctx, func(ctx context.Context) (err error) {
		row, err = s.Find(ctx, inbox.Key{Consumer: key.Consumer, MessageID: key.MessageID})
		return err
	})
	if err != nil {
		return false, inboxtx.Wrap("abandon", err)
	}

	// After a rollback, a different message can have taken the ID.
	return row.State != Processed || record.Conflicts(row.Key, key), nil
}

// Seen implements dedupapi.Protocol.Seen.
func (s *Table) Seen(ctx context.Context, key inbox.Key, firsts *delivery.Firsts) (bool, error) {
	row, err := s.peekRow(ctx, key)
	if s.db.Work().Class(err) == dialect.Retryable { // the statement was prepared before a migration or a failover
		row, err = s.peekRow(ctx, key)
	}

	if errors.Is(err, errors.ErrUnsupported) { // the driver cannot query without a transaction
		return false, nil
	}
	if err != nil {
		return false, inboxtx.Wrap("check for a duplicate", err)
	}

	if !IsProcessedOrAccepted(row.State) {
		return false, nil
	}

	firsts.Add(key, row.asOriginalOf(key))
	return true, nil
}

// LockUnhandled returns an error if the message is already processed or accepted, or is being
// handled. To find out, it inserts the message's inbox row and deletes it again. If it returns nil,
// concurrent deliveries of the message block until the transaction of ctx ends. If a different message is processed or
// accepted under the ID, the error is [delivery.ErrConflict].
//
// Callers use it before they mark a message as dead, which must not happen to a message that another delivery
// processes.
func (s *Table) LockUnhandled(ctx context.Context, key inbox.Key) error {
	firsts := new(delivery.Firsts)
	outcome, _, err := s.insertOrFind(ctx, key, delivery.BeginOptions{Firsts: firsts})
	if firsts.Of(key).Conflict {
		return delivery.ErrConflict
	}
	if err := requireFresh(outcome, err); err != nil {
		return err
	}

	// The row's unique key stays locked until the transaction ends.
	return s.Delete(ctx, key.Consumer, key.MessageID)
}

// requireFresh returns nil if TryBegin returned inbox.Fresh, and an error for any other result.
// Callers use it to avoid marking a message as dead that is already processed or is being handled.
func requireFresh(outcome inbox.Outcome, err error) error {
	if err != nil {
		return err
	}

	switch outcome {
	case inbox.Fresh:
		return nil
	case inbox.Duplicate:
		return delivery.ErrDuplicate
	default:
		return inbox.ErrInFlight
	}
}

// errOtherStore is returned when the subscriber and the handler use stores with the same tables but
// different units of work. The handler's store cannot recognize the subscriber's lease, so an
// unprocessed message looks like a duplicate. Skipping it would lose the message.
var errOtherStore = errors.New("inboxstore: the subscriber and the handler use the same inbox tables, but the subscriber's store was created on another unit of work; pass the handler's inbox store to NewSubscriber")
