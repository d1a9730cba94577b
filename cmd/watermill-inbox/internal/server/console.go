package server

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/console"
)

// ConsoleConfig holds the flags of the console command.
type ConsoleConfig struct {
	listenAddress, UserHeader string
	ReadOnly                  bool
	user                      string // the user who started the program; changes are logged under this name unless UserHeader is set
}

// ConsoleCommand returns the console command.
func ConsoleCommand(app *cli.App) *cobra.Command {
	var c ConsoleConfig
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Serve the web console (admin UI)",
		Args:  cli.NoArgs,
		Long: `Serve the web console, where you can inspect, replay, edit and discard messages. The server runs
until it receives Ctrl-C or SIGTERM.

By default, the console listens on a loopback address, and prints a URL with a random token to
standard error. Open that URL: the console serves nothing without the token, which changes at each
start. The browser stores it in a cookie.

With --read-only or --user-header, there is no token, and the console can listen on any address.
With --user-header, make sure that only your authenticating proxy can reach the console: the header
is trusted.

By default, the console accepts only localhost or a loopback IP address in the Host header.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return database.WithCurrentSchema(cmd.Context(), app, func(ctx context.Context, db *database.DB) error {
				return runConsole(ctx, app, db, c)
			})
		},
	}

	f := cmd.Flags()
	f.StringVar(&c.listenAddress, "listen", "127.0.0.1:9465", "address to listen on")
	f.BoolVar(&c.ReadOnly, "read-only", false, "disable all changes and hide payloads and metadata")
	f.StringVar(&c.UserHeader, "user-header", "",
		"header in which an authenticating proxy passes the user name, such as X-Forwarded-User")
	return cmd
}

// runConsole serves the console until ctx is canceled.
func runConsole(ctx context.Context, app *cli.App, db *database.DB, c ConsoleConfig) error {
	logger, err := app.Logger("info")
	if err != nil {
		return err
	}

	c.user = app.User()
	handler, err := console.New(console.Config{Inbox: db.Inbox, Outbox: db.Outbox, Access: c.Access, Logger: logger})
	if err != nil {
		return err
	}

	server, err := listen(app, c.listenAddress, handler)
	if err != nil {
		return err
	}

	// The bound address decides, because --listen can be a host name.
	loopback := server.listener.Addr().(*net.TCPAddr).IP.IsLoopback()

	// Every user of this machine can connect to a loopback address, so payloads and changes need a token too.
	needsToken := !c.ReadOnly && c.UserHeader == ""
	if needsToken && !loopback {
		_ = server.listener.Close()
		return cli.Usagef("--listen %q would expose the console to other machines without a login; listen on 127.0.0.1, set --read-only, or use an authenticating proxy with --user-header",
			render.Clean(c.listenAddress, render.MaxQuoted))
	}

	address := "http://" + server.address() + "/"
	if needsToken {
		token := rand.Text()
		address += "?" + tokenParameter + "=" + token
		server.Handler = requireToken(token, server.Handler)
	}

	// The Host header is checked only for a console that is used locally. Behind an authenticating proxy, or on an
	// address that other machines can reach, legitimate requests carry other host names.
	if loopback && c.UserHeader == "" {
		server.Handler = LoopbackOnly(server.Handler)
	}

	// logger would redact any part of the URL that equals the database's password, and make the URL useless.
	unredacted := watermill.NewSlogLogger(slog.New(slog.NewJSONHandler(app.Stderr, nil)))
	logConsoleListening.Log(unredacted, watermill.LogFields{"address": address, "read_only": c.ReadOnly})

	server.WriteTimeout = time.Minute // allows large payload downloads
	server.serve(ctx, logger, logConsoleFailed)
	return nil
}

// Access returns the permissions of a request, which are the same for all users. If UserHeader is
// set, a request without that header is denied.
func (c ConsoleConfig) Access(r *http.Request) console.Access {
	access := console.Operator
	if c.ReadOnly {
		access = console.ReadOnly
	}

	access.User = c.user
	if c.UserHeader != "" {
		access.User = r.Header.Get(c.UserHeader)
		if access.User == "" {
			return console.Access{}
		}
	}

	return access
}

// LoopbackOnly rejects requests whose Host header is not a loopback address. This protects a console without
// authentication from DNS rebinding: a web page can point its own host name at 127.0.0.1, and so reach the console
// through the user's browser. Such a request still carries the page's host name.
func LoopbackOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isLoopback(r.Host) {
			http.Error(
				w,
				"the console accepts only loopback host names; use 127.0.0.1 or localhost in the URL",
				http.StatusForbidden,
			)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isLoopback reports whether address, with or without a port, is localhost or a loopback IP.
func isLoopback(address string) bool {
	host := address
	if name, _, err := net.SplitHostPort(address); err == nil {
		host = name
	}
	return strings.EqualFold(host, "localhost") || net.ParseIP(strings.Trim(host, "[]")).IsLoopback()
}
