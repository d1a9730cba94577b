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
	// A signal cancels ctx instead of ending the process, so that a command such as forward can shut down cleanly.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)

	// Commands reach the streams and the environment through app. StdinIsTerminal decides whether they can ask for
	// confirmation, and StdoutIsTerminal whether a raw payload must be checked for control characters.
	app := &cli.App{
		Stdin:            os.Stdin,
		StdinIsTerminal:  isatty.IsTerminal(os.Stdin.Fd()),
		Stdout:           os.Stdout,
		Stderr:           os.Stderr,
		Getenv:           os.Getenv,
		StdoutIsTerminal: isatty.IsTerminal(os.Stdout.Fd()) || isatty.IsCygwinTerminal(os.Stdout.Fd()),
	}

	code := run(ctx, app, os.Args[1:])
	stop() // not deferred, because os.Exit runs no deferred calls
	os.Exit(code)
}
