package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
)

// pinger is a broker that says whether it can be used now.
type pinger interface {
	Ping(ctx context.Context) error
}

// endpoints are what a supervisor and Prometheus ask. Their answers hold no error's text: who may
// ask need not know addresses and names.
func endpoints(db *database.DB, broker pinger, metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	// The process is alive: it survives failures of database and broker by itself.
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "ok") })
	// It can do its work now.
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
		defer cancel()
		switch {
		case db.PingContext(ctx) != nil:
			http.Error(w, "the database does not answer", http.StatusServiceUnavailable)
		case broker.Ping(ctx) != nil:
			http.Error(w, "the broker does not answer", http.StatusServiceUnavailable)
		default:
			_, _ = fmt.Fprintln(w, "ok")
		}
	})
	mux.Handle("GET /metrics", metrics)
	return mux
}

// server serves the endpoints.
type server struct {
	http.Server
	listener net.Listener
}

// listen takes the address at once, so that a fault ends the program at its start.
func listen(app *cli.App, address string, handler http.Handler) (*server, error) {
	listener, err := net.Listen("tcp", address)
	var malformed *net.AddrError
	var unknown *net.DNSError
	switch {
	case errors.As(err, &malformed), errors.As(err, &unknown) && unknown.IsNotFound:
		example := ":9464"
		if _, err := strconv.ParseUint(address, 10, 16); err == nil {
			example = ":" + address
		}
		return nil, cli.Usagef("%s is %q, where nothing can listen; use HOST:PORT or :PORT, such as %s", app.Source("listen"), output.Clean(address, 64), example)
	case err != nil: // not wrapped: it has the type of a broken connection to the database
		return nil, fmt.Errorf("%s cannot be used: %v; use an address of this machine, and a port that is free", app.Source("listen"), err) //nolint:errorlint // see above
	}
	return &server{listener: listener, Server: http.Server{
		Handler: handler, ReadHeaderTimeout: 5 * time.Second, WriteTimeout: 15 * time.Second, IdleTimeout: time.Minute,
	}}, nil
}

func (s *server) address() string { return s.listener.Addr().String() }

// serve serves until ctx ends, and waits a moment for who is asking just then. lost is what is logged if it ends before.
func (s *server) serve(ctx context.Context, logger watermill.LoggerAdapter, lost string) {
	ended := make(chan struct{})
	unlink := context.AfterFunc(ctx, func() {
		defer close(ended)
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		if s.Shutdown(grace) != nil {
			_ = s.Close()
		}
	})
	if err := s.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		logger.Error(lost, err, nil)
	}
	if !unlink() {
		<-ended
	}
}
