package main

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/server"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// wait is a generous deadline for expected events, not a timing assertion.
const wait = 30 * time.Second

type broker struct{ err error }

func (b *broker) Ping(context.Context) error { return b.err }

// Readiness depends on the database and the broker, but liveness does not. Responses reveal no address.
func TestD5_EndpointsSayWhatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock keeps the 2 s database timeout from expiring
		e := migrated(t)
		e.deadOutbox(t, "orders", 2)

		e.use(t, func(db *database.DB) {
			exported, err := server.StartMetrics(db.Outbox)
			require.NoError(t, err)
			defer exported.Close()

			broker := &broker{}
			handler := server.Endpoints(db, broker, exported.Handler)
			get := func(path string) (int, string) {
				recorder := httptest.NewRecorder()
				handler.ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
				return recorder.Code, recorder.Body.String()
			}

			code, _ := get("/readyz")
			require.Equal(t, http.StatusOK, code)

			depth := regexp.MustCompile(`watermill_inbox_outbox_depth\{.*state="dead"\} 2`)
			var metrics string
			testutil.Eventually(t, "the metric of the dead messages", func() bool { // a scrape does not wait long for a slow database
				_, metrics = get("/metrics")
				return depth.MatchString(metrics)
			}, testutil.Within(wait), testutil.Showing(func() string { return metrics }))

			broker.err = errors.New("10.0.0.1 is away")
			code, body := get("/readyz")
			require.Equal(t, http.StatusServiceUnavailable, code)
			require.Equal(t, "the broker is unavailable\n", body)

			broker.err = nil
			code, _ = get("/readyz")
			require.Equal(t, http.StatusOK, code)

			require.NoError(t, db.Close())
			code, body = get("/readyz")
			require.Equal(t, http.StatusServiceUnavailable, code)
			require.Equal(t, "the database is unavailable\n", body)

			code, _ = get("/healthz")
			require.Equal(t, http.StatusOK, code)
		})
	})
}

func TestC11_ForwardRetainsDeadMessagesByDefault(t *testing.T) {
	forward, _, err := newRootCommand(&cli.App{}, new(bool)).Find([]string{"forward"})
	require.NoError(t, err)

	require.Equal(t, "0s", forward.Flags().Lookup("keep-dead").Value.String())
}

// D5, D6: while the broker is unavailable, the forwarder keeps running and logs no secrets. It stops
// when its context is canceled.
func TestD5_ForwardSurvivesABrokerThatIsAway(t *testing.T) {
	e := migrated(t)
	t.Run("and says so although there is nothing to publish", func(t *testing.T) { forwardWithoutBroker(t, e) })
	e.deadOutbox(t, "orders", 1)
	e.ok(t, "outbox", "requeue", "--all", "--yes")
	forwardWithoutBroker(t, e)
	require.Len(t, seqs(e.json(t, "outbox", "list", "--state", "pending")), 1, "it was given back")
}

func forwardWithoutBroker(t *testing.T, e environment) {
	e["WATERMILL_INBOX_AMQP_URL"] = "amqp://me:" + password + "@127.0.0.1:1/"
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	var stderr safeBuffer
	app := &cli.App{Stdin: strings.NewReader(""), Stdout: io.Discard, Stderr: &stderr, Getenv: func(name string) string { return e[name] }}
	done := make(chan int, 1)
	go func() { done <- run(ctx, app, []string{"forward", "--listen", "127.0.0.1:0"}) }()
	testutil.Eventually(t, "a failed connection", func() bool {
		return strings.Contains(stderr.String(), "connection refused")
	}, testutil.Within(wait), testutil.Showing(stderr.String))

	cancel()
	require.Equal(t, exitOK, <-done)
	require.NotContains(t, stderr.String(), "hunter")
}

type safeBuffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *safeBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(p)
}

func (b *safeBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.String()
}

// --publish-timeout applies even if it exceeds the publisher's default confirmation timeout.
func TestForwardWaitsForAConfirmationAsLongAsItIsTold(t *testing.T) {
	c := server.ForwardConfig{PublishTimeout: time.Hour}
	require.Equal(t, time.Hour, c.Publisher().ConfirmTimeout)
	for bad, problem := range map[string]string{
		"-1s": `--publish-timeout "-1s" is invalid: a duration cannot be negative`,
		"1µs": "--publish-timeout must be at least 1ms, got 1µs",
	} {
		r := migrated(t).run(t, "forward", "--amqp-url", "amqp://127.0.0.1:1/", "--publish-timeout", bad)
		require.Contains(t, r.stderr, problem)
		require.NotContains(t, r.stderr, "--amqp-url")
	}
}
