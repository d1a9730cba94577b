package operator

import (
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A Box is the inbox or the outbox. It is safe for concurrent use.
//
// The statements of the two differ in one word of the name, as in read_inbox_message and read_outbox_message, but
// have the same arguments and columns. One type therefore reads both. Changes go through the stores.
type Box struct {
	name   string             // "inbox" or "outbox"
	inbox  *inboxstore.Store  // nil in the outbox
	outbox *outboxstore.Store // nil in the inbox
	store  commonStore        // whichever of the two is set

	work       *uow.UnitOfWork
	statements *sqlrun.Runner
	states     *msgstate.Reader
	contents   *search.Reader
}

// commonStore has the methods that are the same in the stores of the inbox and the outbox.
type commonStore interface {
	Find(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error)
	RetryNow(ctx context.Context, seqs ...int64) (outboxstore.Changed, error)
	Cancel(ctx context.Context, name, messageID string) (inbox.ChangeResult, error)
	Reschedule(ctx context.Context, name, messageID string, due time.Time) (inbox.ChangeResult, error)
}

// NewInbox returns the box of store. It does not query the database.
func NewInbox(store *inboxstore.Store) *Box {
	b := newBox(storage.Inbox, store.UnitOfWork(), store)
	b.inbox = store
	return b
}

// NewOutbox returns the box of store. It does not query the database.
func NewOutbox(store *outboxstore.Store) *Box {
	b := newBox(storage.Outbox, store.UnitOfWork(), store)
	b.outbox = store
	return b
}

func newBox(name storage.Box, work *uow.UnitOfWork, store commonStore) *Box {
	return &Box{
		name:       string(name),
		store:      store,
		work:       work,
		statements: sqlrun.New(work, "console.sql"),
		states:     msgstate.NewReader(work, name),
		contents:   search.NewReader(work, name),
	}
}

// Now returns the database's time. Forwarders and subscribers decide by that clock whether a message is due, and this
// machine's clock may differ.
func (b *Box) Now(ctx context.Context) (time.Time, error) { return b.contents.Now(ctx) }

// QueryEach runs the named query of console.sql, and calls the function each for every row. It chooses the way with the
// fewest round trips.
//
// If ctx carries the transaction of [sqlrun.Runner.InSharedReadTx], the query joins it. If the dialect disables table
// scans through planner settings, which require a transaction, QueryEach begins a read-only one. Otherwise it queries
// without a transaction, and begins one only if the driver does not support that or the error is retryable.
//
// The query is never repeated once a row has arrived, because the caller would get that row twice.
func (b *Box) QueryEach(ctx context.Context, name string, args []any, each func(scan func(...any) error) error) error {
	if b.statements.HasSharedReadTx(ctx) {
		return b.statements.Each(ctx, name, args, each)
	}

	// The request's context may carry a transaction of the application, which an operator's queries must not
	// join.
	ctx = uow.Detach(ctx)

	receivedRow := false
	receiveRow := func(scan sqlrun.Scan) error {
		receivedRow = true
		return each(scan)
	}

	// After a retryable error, the unit of work calls attempt once more. If rows have already arrived, that call skips
	// the query, and returns the error of the first call.
	var queryErr error
	attempt := func(ctx context.Context) error {
		if !receivedRow {
			queryErr = b.statements.Each(ctx, name, args, receiveRow)
		}
		return queryErr
	}
	inTransaction := func() error {
		return b.work.Do(ctx, b.statements.WithoutScans(attempt), uow.ReadOnly(), uow.Retry(1))
	}
	if b.statements.HasPlannerSettings() {
		return inTransaction()
	}

	err := b.statements.EachWithoutTx(ctx, name, args, receiveRow)
	if receivedRow {
		return err
	}

	return b.statements.RetryInTx(sqlrun.IfRetryable, err, inTransaction)
}

// LastNumber returns the highest message number in the table, or 0 if the table is empty.
func (b *Box) LastNumber(ctx context.Context) (seq int64, err error) {
	err = b.QueryEach(ctx, "read_"+b.name+"_last_number", nil, func(scan func(...any) error) error { return scan(&seq) })
	return seq, err
}

// queryList runs a list statement and returns the matching rows. If the statement reached its scan
// limit, end is the position of the last row that it scanned.
func (b *Box) queryList(ctx context.Context, name string, args ...any) (found []Row, end Cursor, err error) {
	err = b.QueryEach(ctx, name, args, func(scan func(...any) error) error {
		listed, err := msgrow.Scan(scan)
		if err != nil {
			return err
		}

		r := Row{Row: listed}
		if r.State == "" { // not a message: the statement adds this row to report where it stopped
			end = r.Cursor()
			return nil
		}

		// A failure record is a row in the table of failed deliveries. If an unclaimed stored message has one, the
		// statement returns stateWithFailureRecord instead of the stored state, "accepted". Restore the state, and set
		// the flag that lets the retrying list show the message only once.
		if r.State == stateWithFailureRecord {
			r.State = "accepted"
			r.hasFailureRecord = true
		}

		found = append(found, r)
		return nil
	})
	return found, end, err
}
