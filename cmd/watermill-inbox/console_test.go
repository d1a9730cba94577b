package main

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/server"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// serveConsole runs the console command until end is called. args can override --listen.
func serveConsole(t *testing.T, e environment, args ...string) (address string, end func()) {
	t.Helper()

	ctx, cancel := context.WithCancel(t.Context())
	var stderr safeBuffer
	app := &cli.App{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: &stderr, Getenv: func(name string) string { return e[name] }}
	done := make(chan int, 1)
	go func() { done <- run(ctx, app, append([]string{"console", "--listen", "127.0.0.1:0"}, args...)) }()

	served := regexp.MustCompile(`http://[^"]+`)
	testutil.Eventually(t, "the console's address", func() bool {
		return served.MatchString(stderr.String())
	}, testutil.Showing(stderr.String))

	return served.FindString(stderr.String()), func() {
		t.Helper()
		http.DefaultClient.CloseIdleConnections()
		cancel()
		require.Equal(t, exitOK, <-done)
	}
}

// The console stops when its context is canceled. Without authentication, it listens only on loopback addresses.
func TestE7_Console(t *testing.T) {
	e := migrated(t)
	e.deadInbox(t, "billing", 1)
	address, end := serveConsole(t, e)
	response, err := http.Get(address)
	require.NoError(t, err)

	page, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	require.NoError(t, response.Body.Close())
	require.Contains(t, string(page), "failed in billing")

	end()

	r := e.run(t, "console", "--listen", "0.0.0.0:0")
	require.Equal(t, exitUsage, r.code)
	require.Contains(t, r.stderr, "--read-only")
}

// Without authentication, the console accepts only loopback names in the Host header.
func TestE7_ConsoleKnowsItsNames(t *testing.T) {
	page := server.LoopbackOnly(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for host, status := range map[string]int{
		"127.0.0.1:9465": http.StatusOK, "localhost:9465": http.StatusOK, "[::1]:9465": http.StatusOK, "LocalHost": http.StatusOK, "127.1.2.3": http.StatusOK,
		"example.com:9465": http.StatusForbidden, "example.com": http.StatusForbidden, "192.0.2.1:9465": http.StatusForbidden,
	} {
		recorder := httptest.NewRecorder()
		page.ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+host+"/", nil))
		require.Equal(t, status, recorder.Code, host)
	}

	e := migrated(t)
	for _, args := range [][]string{{"--listen", "localhost:0"}, {"--read-only"}, {"--user-header", "X-User"}} {
		address, end := serveConsole(t, e, args...)
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
		require.NoError(t, err)
		request.Host = "example.com"
		request.Header.Set("X-User", "ann")
		response, err := http.DefaultClient.Do(request)
		require.NoError(t, err)

		require.NoError(t, response.Body.Close())
		require.Equal(t, args[0] == "--user-header", response.StatusCode == http.StatusOK, "%q", args)

		end()
	}
}

// Behind an authenticating proxy, the console requires the user header and takes the user's name from it.
func TestE7_ConsoleKnowsWhoAsks(t *testing.T) {
	request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil)
	require.False(t, server.ConsoleConfig{ReadOnly: true}.Access(request).Replay)
	require.False(t, server.ConsoleConfig{UserHeader: "X-User"}.Access(request).See)
	request.Header.Set("X-User", "ann")
	require.Equal(t, "ann", server.ConsoleConfig{UserHeader: "X-User"}.Access(request).User)
}
