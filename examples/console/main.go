// Command console serves the web console for a demo shop on SQLite. Many of the shop's messages
// fail on purpose, so that the console has messages in each state. One consumer and one topic start
// paused. Ctrl-C stops the command and deletes its database.
package main

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	_ "modernc.org/sqlite"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

const sqliteOptions = "?_txlock=immediate&_pragma=busy_timeout(10000)&_pragma=journal_mode(WAL)"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	listen := flag.String("listen", "127.0.0.1:9465", "listen address of the console, which has no login")
	every := flag.Duration("every", 300*time.Millisecond, "interval between orders")
	flag.Parse()

	if err := run(ctx, *listen, *every, printInstructions); err != nil {
		fmt.Fprintln(os.Stderr, "console:", err)
		os.Exit(1)
	}
}

func printInstructions(address, file string) {
	fmt.Println("The console is at", address, "(press Ctrl-C to stop)")
	fmt.Println(`Things to try:
  - Search for 526 or buyer526@example.com, change the currency of that order's dead message to EUR, and replay it.
  - Replay the error group "mail template is missing". Its messages then succeed.
  - Resume the consumer loyalty, cancel a scheduled message, or erase the tenant customer-5.`)
	fmt.Printf("To use the CLI on the same database, run in another terminal:\n"+
		"  export WATERMILL_INBOX_DSN=%s\n"+
		"  go run ./cmd/watermill-inbox --help\n", file)
}

// run runs the shop and serves its console until ctx is canceled. When the console is listening, run
// calls served with its URL and the path of the database.
func run(ctx context.Context, listen string, every time.Duration, served func(address, file string)) (err error) {
	directory, err := os.MkdirTemp("", "console-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(directory)) }()

	file := filepath.Join(directory, "shop.db")
	db, err := sql.Open("sqlite", "file:"+file+sqliteOptions)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()

	if err := migrate.Up(ctx, db, dialect.SQLite); err != nil {
		return err
	}

	// Logging is disabled, because the deliberate failures would flood the terminal.
	silent := slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError + 1})
	logger := watermill.NewSlogLogger(slog.New(silent))

	s, err := newShop(db, logger)
	if err != nil {
		return err
	}

	if err := s.pause(ctx); err != nil {
		return err
	}

	page, err := console.New(console.Config{Inbox: s.inbox, Outbox: s.outbox, Access: grantEverything})
	if err != nil {
		return err
	}

	listener, err := net.Listen("tcp", listen)
	if err != nil {
		return err
	}

	server := &http.Server{
		Handler:           page,
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      time.Minute,
	}
	stopWatching := context.AfterFunc(ctx, func() { _ = server.Close() })
	defer stopWatching()

	closed := make(chan error, 1)
	go func() { closed <- s.runAndPlaceOrders(ctx, every) }()
	served("http://"+listener.Addr().String()+"/", file)

	err = server.Serve(listener)
	if errors.Is(err, http.ErrServerClosed) {
		err = nil
	}

	return errors.Join(err, <-closed)
}

// grantEverything grants every permission, which suits only a local demo. A console that other users can
// reach must authenticate them.
func grantEverything(*http.Request) console.Access {
	access := console.Operator
	access.User = cmp.Or(os.Getenv("USER"), "demo")
	return access
}
