package groupcommit_test

import (
	"context"
	"database/sql"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/groupcommit"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/inboxtx"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// nameKey is the context key of a name, by which the tests recognize a context.
type nameKey struct{}

func named(name string) context.Context {
	return context.WithValue(context.Background(), nameKey{}, name)
}

// blocker is the name of the contexts whose transactions do not begin until [fixture.unblock].
const blocker = "blocker"

var errBadRow = errors.New("the row is bad")

// A transaction is one call of the fixture's Write function.
type transaction struct {
	context string // the name of its context
	ids     []string
}

// fixture has a writer that inserts message IDs into a table, except for "bad" and "panic".
type fixture struct {
	t         *testing.T
	db        *testdb.DB
	writer    *groupcommit.Writer[groupcommit.Message]
	scope     context.Context
	unblocked chan struct{}

	// onGroupCommit, if set, replaces the commit of a transaction that has the values of scope.
	onGroupCommit func(ctx context.Context, conn uow.Conn) error

	mu           sync.Mutex
	transactions []transaction // without those of blockers
}

// onFixture calls test with a new fixture, in a synctest bubble.
func onFixture(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, db: testdb.New(t), scope: named("scope"), unblocked: make(chan struct{})}
		_, err := f.db.Exec("CREATE TABLE written (id TEXT)")
		require.NoError(t, err)

		work := uow.New(hookedBeginner{Beginner: uow.SQL(f.db.DB), f: f}, dialect.SQLite)
		f.writer = groupcommit.NewWriter(groupcommit.NewDatabase(sqlrun.NewLoader(work)), groupcommit.Kind[groupcommit.Message]{
			Message: func(m groupcommit.Message) groupcommit.Message { return m },
			Write: func(ctx context.Context, writes []groupcommit.Message, _ inboxtx.Escape) error {
				return f.insert(ctx, work, writes)
			},
		})

		test(t, f)
	})
}

func (f *fixture) insert(ctx context.Context, work *uow.UnitOfWork, writes []groupcommit.Message) error {
	name, _ := ctx.Value(nameKey{}).(string)
	if name == blocker {
		return nil
	}

	tx := transaction{context: name}
	for _, w := range writes {
		tx.ids = append(tx.ids, w.ID)
	}

	f.mu.Lock()
	f.transactions = append(f.transactions, tx)
	f.mu.Unlock()

	conn, err := work.Conn(ctx)
	if err != nil {
		return err
	}

	for _, id := range tx.ids {
		if id == "panic" {
			panic(errBadRow)
		}
		if id == "bad" {
			return errBadRow
		}
		if _, err := conn.Exec(ctx, "INSERT INTO written VALUES (?)", id); err != nil {
			return err
		}
	}
	return nil
}

// start begins a write, and waits until it has returned or is blocked. The channel receives its result.
func (f *fixture) start(ctx, scope context.Context, m groupcommit.Message) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f.writer.Write(ctx, scope, m) }()
	synctest.Wait()
	return result
}

// write begins a write in the fixture's scope. Its context is named after the ID.
func (f *fixture) write(id string) <-chan error {
	return f.start(named(id), f.scope, groupcommit.Message{ID: id})
}

// block makes the writer busy in the fixture's scope, until unblock is called or the test ends.
func (f *fixture) block() (unblock func()) {
	for i := range groupcommit.MaxRunning {
		f.start(named(blocker), f.scope, groupcommit.Message{ID: blocker + strconv.Itoa(i)})
	}

	unblock = sync.OnceFunc(func() {
		close(f.unblocked)
		synctest.Wait()
	})
	f.t.Cleanup(unblock)
	return unblock
}

// committed returns the IDs in the table.
func (f *fixture) committed() (ids []string) {
	rows, err := f.db.Query("SELECT id FROM written ORDER BY id")
	require.NoError(f.t, err)
	defer rows.Close()

	for rows.Next() {
		var id string
		require.NoError(f.t, rows.Scan(&id))
		ids = append(ids, id)
	}
	require.NoError(f.t, rows.Err())
	return ids
}

// hookedBeginner applies the fixture's blocker and onGroupCommit.
type hookedBeginner struct {
	uow.Beginner
	f *fixture
}

func (b hookedBeginner) Begin(ctx context.Context, opts sql.TxOptions) (uow.Conn, error) {
	name := ctx.Value(nameKey{})
	if name == blocker {
		<-b.f.unblocked
	}

	conn, err := b.Beginner.Begin(ctx, opts)
	if err != nil {
		return nil, err
	}
	if name == "scope" && b.f.onGroupCommit != nil {
		return hookedConn{Conn: conn, commit: b.f.onGroupCommit}, nil
	}
	return conn, nil
}

type hookedConn struct {
	uow.Conn
	commit func(context.Context, uow.Conn) error
}

func (c hookedConn) Commit(ctx context.Context) error { return c.commit(ctx, c.Conn) }
