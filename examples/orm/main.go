// Command orm runs the same small service with GORM, bun, sqlc and pgx. Each library has its own
// source file, which shows two things:
//
//   - how a handler writes in the transaction of its message;
//   - how to write an event to the outbox in a transaction that the library began.
//
// GORM, bun and sqlc run on SQLite and need no server. The pgx variants run only if
// WATERMILL_INBOX_DSN or POSTGRES_DSN holds a Postgres connection string.
package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"text/tabwriter"
)

// variant is a version of the service that uses one database library.
type variant struct {
	name string
	open func(*service) (shop, error)
}

var (
	sqliteVariants = []variant{
		{name: "GORM", open: openGORM},
		{name: "bun", open: openBun},
		{name: "sqlc", open: openSQLC},
	}
	postgresVariants = []variant{
		{name: "pgx", open: openPgx},
		{name: "sqlc with pgx", open: openSQLCWithPgx},
	}
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	fmt.Println("Each database library places two orders:\n" +
		"  1. The first order is sold out. It is rolled back, together with its outbox event.\n" +
		"  2. The second order commits. Its billing handler fails once after writing a charge, is\n" +
		"     retried, and succeeds. The event is then delivered again and skipped as a duplicate.\n" +
		"Expected result: 1 outbox event, 2 handler calls and 1 charge.")

	check(show(ctx, os.Stdout, sqliteVariants, openSQLite))

	dsn := cmp.Or(os.Getenv("POSTGRES_DSN"), os.Getenv("WATERMILL_INBOX_DSN"))
	if dsn == "" {
		fmt.Println("\nThe pgx variants need Postgres. To run them, set WATERMILL_INBOX_DSN, such as postgres://localhost/app")
		return
	}

	open := func(ctx context.Context) (*service, error) { return openPostgres(ctx, dsn) }
	check(show(ctx, os.Stdout, postgresVariants, open))
}

// show runs each variant on a new database and writes a table of the results to out.
func show(ctx context.Context, out io.Writer, variants []variant, open func(context.Context) (*service, error)) error {
	const (
		minWidth = 16
		padding  = 3
	)
	table := tabwriter.NewWriter(out, minWidth, 0, padding, ' ', 0)
	_, _ = fmt.Fprintln(table, "\nlibrary\toutbox events\thandler calls\tcharges")

	for _, variant := range variants {
		r, err := runVariant(ctx, variant, open)
		if err != nil {
			return fmt.Errorf("%s: %w", variant.name, err)
		}
		_, _ = fmt.Fprintf(table, "%s\t%d\t%d\t%d\n", variant.name, r.events, r.handlerCalls, r.charges)
	}

	return table.Flush()
}

func runVariant(ctx context.Context, variant variant, open func(context.Context) (*service, error)) (r result, err error) {
	s, err := open(ctx)
	if err != nil {
		return r, err
	}
	defer s.close()

	shop, err := variant.open(s)
	if err != nil {
		return r, err
	}

	return s.run(ctx, shop)
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
