// Package health tests the router's health checks against real databases and brokers.
package health

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

const wait = 2 * time.Minute

func open(t *testing.T, driver, dsn string) *sql.DB {
	db, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() }) // closing fails for an idle connection to a server that was restarted
	return db
}

// run starts r, and closes it when the test ends.
func run(t *testing.T, r *router.Router) {
	result := make(chan error, 1)
	go func() { result <- r.Run(context.Background()) }()

	select {
	case <-r.Running():
	case err := <-result:
		require.NoError(t, err, "the router did not start")
	}

	t.Cleanup(func() {
		require.NoError(t, r.Close())
		require.NoError(t, <-result)
	})

	awaitReady(t, r)
}

func awaitReady(t *testing.T, r *router.Router) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) { assert.NoError(c, r.Ready(t.Context())) }, wait, 20*time.Millisecond)
}

func awaitNotReady(t *testing.T, r *router.Router, cause string) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) { assert.ErrorContains(c, r.Ready(t.Context()), cause) }, wait, 20*time.Millisecond)
	require.NoError(t, r.Live())
}

func receive[T any](t *testing.T, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(wait):
		require.FailNow(t, "timed out")
		panic("unreachable")
	}
}
