//go:build extended

package cost_test

import (
	"context"
	"database/sql"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// fixture is a database and the stores whose statements its meter measures.
type fixture struct {
	throttled bool // see migrateThrottle

	database
	t      *testing.T
	dsn    string
	db     *sql.DB
	meter  *meter
	work   *uow.UnitOfWork
	in     *inboxstore.Store
	out    *outboxstore.Store
	queues *queuetest.InboxQueue // claims from inbox_stored, as a subscriber does

	runners    map[string]*sqlrun.Runner // by file
	filled     map[string]int            // the number of messages, by ID prefix
	ids        int
	statements []string // the labels of the dialect

	completionLabel string // see completeWith
}

func newFixture(t *testing.T, d database) *fixture {
	f := &fixture{database: d, t: t, dsn: d.create(t), runners: map[string]*sqlrun.Runner{}, filled: map[string]int{}}
	db, count := d.open(t, f.dsn)
	withLabels, statements := labeled(d.dialect)
	f.db = db
	f.statements = statements
	f.meter = &meter{Beginner: uow.SQL(db), count: count, limits: limits, costs: costs{}}
	f.work = uow.New(f.meter, withLabels)
	f.createNumbers(large)

	return f
}

// operation is a use of the library. It panics if a call fails or has a wrong result. An operation
// without a name is not measured.
type operation struct {
	name string
	run  func(ctx context.Context, f *fixture)
}

// run runs the operations and returns the costs of their statements. It uses new stores, because a
// store skips some statements for a while after it has run them.
func (f *fixture) run(operations []operation) costs {
	f.in = inboxstore.New(f.work)
	f.out = outboxstore.New(f.work)
	f.queues = queuetest.Inbox(f.work, subject.consumer)

	for _, o := range operations {
		func() {
			ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
			defer cancel()

			f.meter.start(o.name, cancel)
			defer func() {
				if failure := recover(); failure != nil {
					f.t.Errorf("%s: %s", o.name, strings.ReplaceAll(fmt.Sprint(failure), "\n", "; "))
				}
			}()

			o.run(ctx, f)
		}()
	}

	return f.meter.take()
}

// runWithCustomPlans is like run, but Postgres plans each execution. It does nothing on other databases.
func (f *fixture) runWithCustomPlans(operations []operation) costs {
	if f.name != postgres.name {
		return nil
	}
	f.exec("SET plan_cache_mode = force_custom_plan")
	defer f.exec("SET plan_cache_mode = force_generic_plan")
	return f.run(operations)
}

func (f *fixture) exec(query string) {
	if _, err := f.db.Exec(query); err != nil {
		f.t.Fatalf("%s: %v", query, err)
	}
}

// statement runs a statement with the planner settings of the library's transactions, if the dialect
// has it. It is for statements that are impractical to reach through the stores.
func (f *fixture) statement(ctx context.Context, statement string, args ...any) {
	file, name, _ := strings.Cut(statement, " ")
	if f.runners[file] == nil {
		f.runners[file] = sqlrun.New(f.work, file)
	}

	db := f.runners[file]
	check(db.Do(ctx, func(ctx context.Context) error { return db.Run(ctx, db.FirstAvailable(name), args...) }))
}

// transaction runs fn as the application or a handler would, without the library's planner settings.
func (f *fixture) transaction(ctx context.Context, fn func(ctx context.Context)) {
	check(f.work.Do(ctx, func(ctx context.Context) error { fn(ctx); return nil }))
}

// id returns a new message ID. It sorts after those of the filled messages, so that a scan cannot end early.
func (f *fixture) id() string {
	f.ids++
	return fmt.Sprintf("z-%06d", f.ids)
}

// envelope returns a new message of the subject's topic, with an idempotency key.
func (f *fixture) envelope() outboxstore.Envelope {
	id := f.id()
	return outboxstore.Envelope{Topic: subject.topic, Message: message.NewMessage(id, []byte("{}")), IdempotencyKey: "key-" + id}
}

var retryQueue = rowformat.RetryQueue

func must[T any](value T, err error) T {
	fail(err)
	return value
}

func check(err error) { fail(err) }

func equal[T comparable](want, got T) {
	if want != got {
		fail(fmt.Errorf("got %v, want %v", got, want))
	}
}

// fail panics with the position of the call to must, check or equal.
func fail(err error) {
	if err != nil {
		_, file, line, _ := runtime.Caller(2)
		panic(fmt.Sprintf("%s:%d: %v", file[strings.LastIndex(file, "/")+1:], line, err))
	}
}
