// Command fill fills an empty database with messages in every state, through the library's API, and prints it as SQL.
// Run it at a release commit to generate the files in tests/compat/testdata, which every later release must open.
// Each directory there is named after the release that filled it; see tests/compat/README.md.
//
//	go run ./tests/internal/compat/fill sqlite > schema-1.sqlite.sql
//	go run ./tests/internal/compat/fill postgres://… > schema-1.postgres.sql   # needs pg_dump
//
// A flag selects the samples of one package instead: -backlog, -incidents, -leftovers, -origins, -payments or -throttled.
//
//	go run ./tests/internal/compat/fill -backlog sqlite > sqlite.sql
//	go run ./tests/internal/compat/fill -backlog postgres://… > postgres.sql
//	go run ./tests/internal/compat/fill/*.go -backlog 'USER@tcp(HOST:PORT)/DATABASE' > mariadb.sql   # needs mariadb-dump
//
// The fills -controls, -identities and -rewrites use middlewares that change IDs, so they run only up to release H
// of tests/compat/README.md. The fill -payments stores successes in failure counts, so it runs only before migration 14.
//
// The fills read the tables, so they depend on the schema. To regenerate an existing dump, take tests/internal/compat
// from the commit that added the dump, and copy it into a checkout of the dump's release. Delete the files in fill
// whose packages do not compile there. Row format 3 also needs identities/verify*.go deleted.
//
// A release has no directory for a flag whose format is that of the previous release.
package main

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	_ "github.com/lib/pq"
	"github.com/stretchr/testify/require"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/compat/backlog"
	"github.com/watermill-inbox/watermill-inbox/uow"
	"github.com/watermill-inbox/watermill-inbox/uow/mysqluow"
)

// dumpMariaDB is set by mariadb.go.
var dumpMariaDB func(dsn string) error

// A fill stores the samples of one package in empty tables.
type fill func(t require.TestingT, db *sql.DB, d dialect.Dialect)

// fills has the fills by flag. The other files add theirs, so that a file can be deleted for an earlier release.
var fills = map[string]fill{
	"backlog": func(t require.TestingT, db *sql.DB, d dialect.Dialect) { backlog.Fill(t, uow.New(uow.SQL(db), d)) },
}

// replaceHostName is set by identities.go. The fills store no host name in earlier releases.
var replaceHostName = func(require.TestingT, *sql.DB) {}

// fatal exits when an assertion fails.
type fatal struct{}

func (fatal) Errorf(format string, args ...any) { log.Printf(format, args...) }
func (fatal) FailNow()                          { os.Exit(1) }

func main() {
	selected := fill(fillEveryState)
	for name, f := range fills {
		flag.BoolFunc(name, "store the samples of package "+name, func(string) error {
			selected = f
			return nil
		})
	}

	flag.Parse()
	if flag.NArg() != 1 {
		log.Fatal("usage: fill [-PACKAGE] sqlite|postgres://…|USER@tcp(HOST:PORT)/DATABASE")
	}
	if err := run(flag.Arg(0), selected); err != nil {
		log.Fatal(err)
	}
}

func run(where string, selected fill) error {
	driver, dsn, d := "postgres", where, dialect.Postgres
	if where == "sqlite" {
		dir, err := os.MkdirTemp("", "fill")
		if err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(dir) }()
		driver, dsn, d = "sqlite", "file:"+filepath.Join(dir, "fill.db")+"?_txlock=immediate&_pragma=busy_timeout(5000)", dialect.SQLite
	}
	open, dump := func(dsn string) (*sql.DB, error) { return sql.Open(driver, dsn) }, dumpPostgres
	if strings.Contains(where, "@tcp(") {
		if dumpMariaDB == nil {
			return errors.New("the MySQL driver is not linked; use go run ./tests/internal/compat/fill/*.go")
		}
		open, dump, d = mysqluow.Open, dumpMariaDB, dialect.MySQL
	}
	db, err := open(dsn)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	ctx := context.Background()
	if err := migrate.Up(ctx, db, d); err != nil {
		return err
	}
	selected(fatal{}, db, d)
	replaceHostName(fatal{}, db)
	if where == "sqlite" {
		return dumpSQLite(db)
	}
	return dump(dsn)
}

// fillEveryState is the fill without a flag.
func fillEveryState(t require.TestingT, db *sql.DB, d dialect.Dialect) {
	work := uow.New(uow.SQL(db), d)
	f := filling{ctx: context.Background(), work: work, in: inboxstore.New(work), out: outboxstore.New(work)}
	require.NoError(t, errors.Join(f.inbox(), f.stored(), f.outbox()))
}

type filling struct {
	ctx  context.Context
	work *uow.UnitOfWork
	in   *inboxstore.Store
	out  *outboxstore.Store
}

const (
	consumer = "billing"
	metadata = "Łukasz 😀"
)

func envelope(topic, id, key string, due time.Time) outboxstore.Envelope {
	msg := message.NewMessage(id, []byte("payload of "+id+"\x00\xff"))
	msg.Metadata.Set("customer", metadata)
	return outboxstore.Envelope{
		Topic: topic, Message: msg, Tenant: "acme", IdempotencyKey: "key of " + id, OrderingKey: key,
		ContentType: "text/plain", Source: "fill", OccurredAt: time.Unix(1_700_000_000, 0), DueAt: due,
	}
}

// inbox stores handled messages with and without an idempotency key, a message with an abandoned lease, a failed
// message and a dead message.
func (f filling) inbox() error {
	begin := func(key inbox.Key) error {
		return f.work.Do(f.ctx, func(ctx context.Context) error {
			outcome, err := f.in.TryBegin(ctx, key)
			if err == nil && outcome != inbox.Fresh {
				err = fmt.Errorf("%s is %v", key.MessageID, outcome)
			}
			return err
		})
	}
	key := inbox.Key{Consumer: consumer, MessageID: "leased"}
	err := f.work.Do(f.ctx, func(ctx context.Context) error {
		_, _, err := inboxtest.Protocol(f.in).TakeLease(ctx, key, time.Second)
		return err
	})
	_, failed := inboxtest.Protocol(f.in).Fail(f.ctx, delivery.Failure{Consumer: consumer, MessageID: "failed", Topic: "orders", Error: "no such customer"})
	return errors.Join(err, failed,
		begin(inbox.Key{Consumer: consumer, MessageID: "handled"}),
		begin(inbox.Key{Consumer: consumer, MessageID: "handled with a key", Tenant: "acme", IdempotencyKey: "order 7"}),
		inboxtest.Protocol(f.in).Bury(f.ctx, inbox.Dead{
			Consumer: consumer, MessageID: "dead", Topic: "orders", Payload: []byte("payload of dead\x00\xff"),
			Metadata: map[string]string{"customer": metadata}, Error: "no such customer", Attempts: 5,
		}))
}

// stored creates accepted messages of each kind: handled, with an abandoned lease, due, delayed and ordered.
func (f filling) stored() error {
	accept := func(ids ...string) error {
		for _, id := range ids {
			due, key := time.Time{}, ""
			if id == "accepted, delayed" {
				due = time.Now().Add(time.Minute)
			}
			if strings.HasPrefix(id, "accepted in order") {
				key = "order"
			}
			if _, err := f.in.AcceptOwn(f.ctx, inboxstore.Envelope{Consumer: consumer, Envelope: envelope("orders", id, key, due)}); err != nil {
				return err
			}
		}
		return nil
	}
	if err := accept("accepted, handled"); err != nil {
		return err
	}
	subscriber, err := inboxstore.NewSubscriber(f.in, inboxstore.SubscriberConfig{Lease: time.Second})
	if err != nil {
		return err
	}
	messages, err := subscriber.Subscribe(f.ctx, consumer)
	if err != nil {
		return err
	}
	(<-messages).Ack()
	if err := errors.Join(subscriber.Close(), accept("accepted, leased")); err != nil {
		return err
	}
	queue := queuetest.Inbox(f.work, consumer)
	claimed, err := queue.Claim(f.ctx, outboxstore.ClaimRequest{Owner: "fill", Limit: 1, Lease: time.Second})
	if err == nil && len(claimed) != 1 {
		err = fmt.Errorf("%d accepted messages were leased", len(claimed))
	}
	return errors.Join(err, accept("accepted", "accepted, delayed", "accepted in order 1", "accepted in order 2", "accepted in order 3"))
}

// outbox creates rows of each kind: published, dead, with an abandoned lease, due, delayed and ordered.
func (f filling) outbox() error {
	add := func(id, key string, due time.Time) error {
		_, err := f.out.AppendOwn(f.ctx, envelope("charges", id, key, due))
		return err
	}
	claim := func() (outboxstore.Lease, error) {
		claimed, err := f.out.Claim(f.ctx, outboxstore.ClaimRequest{Owner: "fill", Limit: 1, Lease: time.Second})
		if err != nil || len(claimed) != 1 {
			return outboxstore.Lease{}, errors.Join(err, fmt.Errorf("%d rows were leased", len(claimed)))
		}
		return claimed[0].Lease, nil
	}
	if err := add("published", "", time.Time{}); err != nil {
		return err
	}
	lease, err := claim()
	if err != nil {
		return err
	}
	if _, err := f.out.Complete(f.ctx, []outboxstore.Lease{lease}, true); err != nil {
		return err
	}
	if err := add("dead", "", time.Time{}); err != nil {
		return err
	}
	if lease, err = claim(); err != nil {
		return err
	}
	if _, err := queuetest.Of(f.out).Reject(f.ctx, []storage.Rejection{{Lease: lease, Error: "the broker says no", Allowed: 1}}); err != nil {
		return err
	}
	if err := add("leased", "", time.Time{}); err != nil {
		return err
	}
	if _, err := claim(); err != nil {
		return err
	}
	return errors.Join(add("due", "", time.Time{}), add("delayed", "", time.Now().Add(time.Minute)),
		add("in order 1", "order", time.Time{}), add("in order 2", "order", time.Time{}), add("in order 3", "order", time.Time{}))
}

func dumpSQLite(db *sql.DB) error {
	rows, err := db.Query(`SELECT name, sql FROM sqlite_master WHERE sql IS NOT NULL AND name NOT LIKE 'sqlite_%' ORDER BY type = 'index', rowid`)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()
	tables := []string{}
	for rows.Next() {
		var name, text string
		if err := rows.Scan(&name, &text); err != nil {
			return err
		}
		fmt.Println(text + ";")
		if strings.HasPrefix(text, "CREATE TABLE") {
			tables = append(tables, name)
		}
	}
	if err := rows.Err(); err != nil {
		return err
	}
	for _, table := range append(tables, "sqlite_sequence") {
		if err := dumpTable(db, table); err != nil {
			return err
		}
	}
	return nil
}

// dumpTable prints a table as INSERT statements, using SQLite's quote function for the values.
func dumpTable(db *sql.DB, table string) error {
	var list, order string
	err := db.QueryRow(`SELECT group_concat('quote("' || name || '")', ' || '', '' || ') FROM pragma_table_info(?)`, table).Scan(&list)
	if err != nil {
		return err
	}
	// The throttle's tables have no rowid.
	if err := db.QueryRow(`SELECT iif(wr, '1', 'rowid') FROM pragma_table_list(?)`, table).Scan(&order); err != nil {
		return err
	}
	rows, err := db.Query(`SELECT ` + list + ` FROM ` + table + ` ORDER BY ` + order)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()
	if table == "sqlite_sequence" {
		fmt.Println("DELETE FROM sqlite_sequence;")
	}
	for rows.Next() {
		var values string
		if err := rows.Scan(&values); err != nil {
			return err
		}
		fmt.Printf("INSERT INTO %s VALUES (%s);\n", table, values)
	}
	return rows.Err()
}

// dumpPostgres prints the output of pg_dump without psql commands and session settings.
func dumpPostgres(dsn string) error {
	dump := exec.Command("pg_dump", "--inserts", "--no-owner", "--no-privileges", "--dbname", dsn)
	dump.Stderr = os.Stderr
	text, err := dump.Output()
	if err != nil {
		return err
	}
	text = regexp.MustCompile(`(?m)^(--.*|\\.*|SET .*|SELECT pg_catalog.set_config.*)?\n`).ReplaceAll(text, nil)
	_, err = os.Stdout.Write(bytes.TrimSpace(text))
	fmt.Println()
	return err
}
