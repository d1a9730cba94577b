package storetest

import (
	"context"
	"database/sql"
	"encoding/hex"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// Features describes the database under test. The suites use it to select subtests and expected
// results.
type Features struct {
	// SingleConnection indicates that the pool has only one connection. [UnitOfWork], [Inbox] and
	// [Leased] then omit the checks that need two concurrent transactions. The remaining checks
	// show that one connection is enough. [Outbox] and [Stored] ignore this field.
	SingleConnection bool
	// SingleWriter indicates that only one transaction can write at a time, so that a second
	// transaction blocks when it begins (SQLite).
	SingleWriter bool
	// AbortsOnError indicates that a failed statement aborts the transaction until it is rolled
	// back to a savepoint (Postgres).
	AbortsOnError bool
	// DeferredKeys indicates that foreign keys can be DEFERRABLE INITIALLY DEFERRED.
	DeferredKeys bool
	// LockTimeout indicates that the database has the Postgres setting lock_timeout. It also
	// enables a subtest that calls pg_sleep.
	LockTimeout bool
	// Blind indicates that the driver cannot read outside a transaction. The Seen method of a
	// [Seer] is then expected to always report false.
	Blind bool
	// Restricted indicates that another database role owns the library's tables. The tests can
	// write to the tables but cannot alter them.
	Restricted bool
	// Waiting is an optional SQL query that counts the transactions in this database that are
	// waiting for a lock. If it is empty, the suites assume that a call is blocked when it has not
	// returned after 50 ms.
	Waiting string
	// Rows is an optional SQL query that counts the inbox rows of processed messages. After each
	// subtest, [Inbox] checks that every committed handler write has an inbox row. If Rows is set,
	// it also checks that there are no extra rows.
	Rows string
}

const (
	patience = 4 * time.Minute       // timeout for an expected event; allows for slow disks
	moment   = 50 * time.Millisecond // how long to watch for an event that must not happen
	retries  = 100                   // retry limit for conflicting transactions; allows for slow machines
)

// patiently gives a wait the suites' timeout, which is longer than the default of testutil.
var patiently = testutil.Within(patience)

const (
	unknownSeq = 1 << 40 // a sequence number that no row has
	purgeLimit = 10      // more rows than a subtest expects one purge to delete
)

// These are the values of the last argument of [outboxstore.Source.Complete].
const (
	retainRows = true
	deleteRows = false
)

// retryAfter returns a backoff function with a constant delay.
func retryAfter(delay time.Duration) func(attempts int) time.Duration {
	return func(int) time.Duration { return delay }
}

// bench is a test fixture that holds an initially empty database and records effects. An effect is
// a named write that stands for a handler's work.
type bench struct {
	Features
	work *uow.UnitOfWork
}

func newBench(t *testing.T, work *uow.UnitOfWork, f Features) *bench {
	t.Helper()
	require.NoError(t, work.Validate())

	b := &bench{Features: f, work: work}
	b.do(t, `CREATE TABLE storetest_effects (name varchar(2000) NOT NULL)`)
	b.do(t, `CREATE TABLE storetest_unique (name varchar(40) NOT NULL PRIMARY KEY)`)
	return b
}

// do runs one statement in a new transaction.
func (b *bench) do(t *testing.T, statement string) {
	t.Helper()
	require.NoError(t, b.work.Do(context.Background(), func(ctx context.Context) error {
		return b.exec(ctx, statement)
	}), statement)
}

// exec runs one statement in the transaction carried by ctx.
func (b *bench) exec(ctx context.Context, statement string) error {
	conn, err := b.work.Conn(ctx)
	if err != nil {
		return err
	}

	_, err = conn.Exec(ctx, statement)
	return err
}

// query runs a single-column query in the transaction carried by ctx, and returns the values.
func query[T any](ctx context.Context, work *uow.UnitOfWork, statement string) (column []T, err error) {
	conn, err := work.Conn(ctx)
	if err != nil {
		return nil, err
	}

	rows, err := conn.Query(ctx, statement)
	if err != nil {
		return nil, err
	}
	defer func() { _ = rows.Close() }()

	for rows.Next() {
		var value T
		if err := rows.Scan(&value); err != nil {
			return nil, err
		}
		column = append(column, value)
	}

	return column, rows.Err()
}

// effect simulates a handler's write by recording name in the transaction carried by ctx. The name
// is hex-encoded, so that the statement needs no placeholders and works with any character
// encoding.
func (b *bench) effect(ctx context.Context, name string) error {
	encoded := hex.EncodeToString([]byte(name))
	return b.exec(ctx, fmt.Sprintf(`INSERT INTO storetest_effects (name) VALUES ('%s')`, encoded))
}

// effects returns how many times each effect was committed.
func (b *bench) effects(t *testing.T) map[string]int {
	t.Helper()

	var names []string
	require.NoError(t, b.work.Do(context.Background(), func(ctx context.Context) error {
		coded, err := query[string](ctx, b.work, `SELECT name FROM storetest_effects`)
		for _, c := range coded {
			name, err := hex.DecodeString(c)
			require.NoError(t, err)
			names = append(names, string(name))
		}
		return err
	}, uow.At(sql.LevelDefault)))

	count := map[string]int{}
	for _, name := range names {
		count[name]++
	}

	return count
}

// requireEffects checks that exactly the named effects were committed, once each.
func (b *bench) requireEffects(t *testing.T, names ...string) {
	t.Helper()

	want := map[string]int{}
	for _, name := range names {
		want[name] = 1
	}

	got := b.effects(t)
	double := 0
	lost := 0
	for name, n := range got {
		double += n - want[name]
	}
	for name := range want {
		if got[name] == 0 {
			lost++
		}
	}

	require.Equal(t, want, got, "double=%d lost=%d", double, lost)
}

// requireBlocked waits until as many transactions are waiting for a lock as there are done channels, if
// Features.Waiting is set. It fails the test if any of the channels yields a result.
func requireBlocked[T any](t *testing.T, b *bench, done ...<-chan T) {
	t.Helper()

	timeout := time.After(moment) // without Features.Waiting, this is the only evidence of blocking

	if b.Waiting != "" {
		testutil.EventuallyNoError(t, "transactions that wait for a lock", func() error {
			var waiting []int
			err := b.work.Do(context.Background(), func(ctx context.Context) (err error) {
				waiting, err = query[int](ctx, b.work, b.Waiting)
				return err
			})
			require.NoError(t, err)

			if len(waiting) != 1 || waiting[0] < len(done) {
				return fmt.Errorf("Features.Waiting returned %v, want at least %d", waiting, len(done))
			}
			return nil
		}, patiently)
	}

	for _, c := range done {
		select {
		case v := <-c:
			require.Fail(t, "did not wait", "%v", v)
		case <-timeout:
			timeout = expiredTimer // all channels share one timeout
		}
	}
}

// expiredTimer acts as a timer that has already expired.
var expiredTimer = func() <-chan time.Time {
	c := make(chan time.Time)
	close(c)
	return c
}()

// inBackground runs fn in a new goroutine and returns a channel that receives its result.
func inBackground[T any](fn func() T) <-chan T {
	result := make(chan T, 1)
	go func() { result <- fn() }()
	return result
}
