// Command watermill-inbox administers the library's tables. It migrates and checks the schema,
// shows, replays and discards messages, and forwards an outbox to RabbitMQ. See
// docs/reference/cli.md.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/mattn/go-isatty"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	app := &cli.App{
		Stdin:       os.Stdin,
		Interactive: isatty.IsTerminal(os.Stdin.Fd()),
		Stdout:      os.Stdout,
		Stderr:      os.Stderr,
		Getenv:      os.Getenv,
		Terminal:    isatty.IsTerminal(os.Stdout.Fd()) || isatty.IsCygwinTerminal(os.Stdout.Fd()),
	}
	code := run(ctx, app, os.Args[1:])
	stop()
	os.Exit(code)
}
