// Package server implements the long-running commands, forward and console, and the HTTP server
// that both use.
package server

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
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/urllimit"
)

// httpServer is an HTTP server with a bound listener.
type httpServer struct {
	http.Server
	listener net.Listener
}

// listen binds the address immediately, so that an unusable address fails at startup. Requests are not handled until
// the caller calls serve. The server rejects overlong URLs, and its timeouts keep a slow client from holding a
// connection indefinitely.
func listen(app *cli.App, address string, handler http.Handler) (*httpServer, error) {
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return nil, listenError(app, address, err)
	}

	return &httpServer{
		listener:          listener,
		Handler:           urllimit.Handler(handler),
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      15 * time.Second,
		IdleTimeout:       time.Minute,
	}, nil
}

// listenError explains why address cannot be bound. An invalid address is a usage error.
func listenError(app *cli.App, address string, err error) error {
	var malformed *net.AddrError
	var lookup *net.DNSError
	isUnknownHost := errors.As(err, &lookup) && lookup.IsNotFound
	if errors.As(err, &malformed) || isUnknownHost {
		example := ":9464"
		if _, err := strconv.ParseUint(address, 10, 16); err == nil { // a port without its colon
			example = ":" + address
		}
		return cli.Usagef("%s is %q, which is not a valid listen address; use HOST:PORT or :PORT, such as %s",
			app.Source("listen"), render.Clean(address, render.MaxQuoted), example)
	}

	//nolint:errorlint // a wrapped error would be classified as a database connection error
	return fmt.Errorf("%s cannot be used: %v; use a local address and a free port", app.Source("listen"), err)
}

// address returns the bound address, which has the actual port even if --listen asked for port 0.
func (s *httpServer) address() string { return s.listener.Addr().String() }

// serve handles requests until ctx is canceled. Running requests then get one second to finish before their
// connections are closed. If the server fails earlier, serve logs the error and returns. failureLine is the log line
// for that error, which differs between the console and the forwarder's endpoints.
func (s *httpServer) serve(ctx context.Context, logger watermill.LoggerAdapter, failureLine logline.Error) {
	shutdownDone := make(chan struct{})
	preventShutdown := context.AfterFunc(ctx, func() {
		defer close(shutdownDone)
		grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		if s.Shutdown(grace) != nil {
			_ = s.Close()
		}
	})

	if err := s.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
		failureLine.Log(logger, err, nil)
	}

	// Serve returns as soon as Shutdown begins, while requests may still be running. The caller closes the database
	// next, so wait until the shutdown has finished.
	//
	// preventShutdown returns true if Serve has failed before ctx was canceled. The shutdown then never starts, so
	// there is nothing to wait for.
	if !preventShutdown() {
		<-shutdownDone
	}
}
