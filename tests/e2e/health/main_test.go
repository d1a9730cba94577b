// Package health tests the router's health checks against real databases and brokers.
package health

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

const wait = 2 * time.Minute

// patiently extends a wait, because the tests restart servers and let timeouts expire.
var patiently = testutil.Within(wait)

func open(t *testing.T, driver, dsn string) *sql.DB {
	db, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() }) // closing fails for an idle connection to a server that was restarted
	return db
}

// run starts r and waits until it is ready. The router is closed when the test ends.
func run(t *testing.T, r *router.Router) {
	t.Helper()
	testutil.Run(t, r)
	awaitReady(t, r)
}

func awaitReady(t *testing.T, r *router.Router) {
	t.Helper()
	testutil.EventuallyNoError(t, "the router to be ready", func() error { return r.Ready(t.Context()) }, patiently)
}

func awaitNotReady(t *testing.T, r *router.Router, cause string) {
	t.Helper()
	testutil.EventuallyNoError(t, fmt.Sprintf("Ready to report %q", cause), func() error {
		err := r.Ready(t.Context())
		if err == nil {
			return errors.New("the router is ready")
		}
		if !strings.Contains(err.Error(), cause) {
			return err
		}
		return nil
	}, patiently)
	require.NoError(t, r.Live())
}
