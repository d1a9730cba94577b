//go:build release

// Package incident_test acts out an outage of one consumer's dependency, and the recovery from it.
//
// The default run is small. For the figures in tests/bench/README.md, run:
//
//	go run ./tests/services/run -only postgres,rabbitmq -- go test -tags release ./tests/e2e/incident -v -timeout 1h -incident.messages 200000 -incident.phase 60s
package incident_test

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

var (
	messages = flag.Int("incident.messages", 2000, "how many messages of the failing consumer wait or become dead")
	phase    = flag.Duration("incident.phase", 3*time.Second, "the minimum duration of the healthy phase and of the hang; a hung call takes at least half of it")
)

func TestMain(m *testing.M) { servicetest.VerifyTestMain(m) }

func TestA30_B7_E12_OneDependencyFails(t *testing.T) {
	cli := filepath.Join(t.TempDir(), "watermill-inbox")
	built, err := exec.CommandContext(t.Context(), "go", "build", "-C", "../../../cmd/watermill-inbox", "-o", cli, ".").CombinedOutput()
	require.NoError(t, err, "%s", built)
	s := startService(t)
	t.Log("database:", s.dsn)
	stopOthers := s.loadOthers(t)

	s.measure(t, "warm-up", func() { time.Sleep(*phase / 3) })
	s.measure(t, "healthy", func() { time.Sleep(*phase) })
	s.dependency.Store(hangs)
	published := make(chan error, 1)
	go func() { published <- s.publishBilling(*messages) }()

	s.measure(t, "calls hang", func() {
		elapsed := time.After(*phase)
		s.requireProgressDuringHang(t)
		<-elapsed
	})

	sentBefore := s.sent.Load()
	handledBefore := s.handled.Load()
	s.dependency.Store(fails)

	s.measure(t, "calls fail", func() {
		require.NoError(t, <-published)
		s.await(t, *messages, "SELECT count(*) FROM inbox_stored")
	})

	// On a saturated machine, the other consumers cannot keep up with their producers, but must keep up with billing.
	demand := min(s.sent.Load()-sentBefore, int64(*messages))
	require.GreaterOrEqual(t, s.handled.Load()-handledBefore, demand/2, "messages of the other consumers while calls fail")

	t.Logf("dead: %d, retrying: %d", s.count(t, "SELECT count(*) FROM inbox_stored WHERE state = 'dead'"), s.count(t, "SELECT count(*) FROM inbox_stored WHERE state <> 'dead'"))
	time.Sleep(*phase / 3) // for a look at the console

	s.dependency.Store(works)

	link := newSlowLink(t, s.dsn, 20*time.Millisecond)
	s.measure(t, "replay", func() {
		for _, command := range []string{"retry", "replay"} {
			out, err := exec.CommandContext(t.Context(), cli, "--dsn", link.dsn, "inbox", command, "--all", "--yes").CombinedOutput()
			require.NoError(t, err, "%s", out)
			t.Logf("%s: %d round trips so far", command, link.trips.Load())
		}
	})

	require.LessOrEqual(t, int(link.trips.Load()), 200+*messages/50)
	s.measure(t, "recovery", func() { s.await(t, 0, "SELECT count(*) FROM inbox_stored") })

	sent := stopOthers() + *messages
	s.await(t, sent, "SELECT count(*) FROM effects")

	s.stop()
	require.Equal(t, sent, s.count(t, "SELECT count(*) FROM effects"))
	require.Equal(t, sent, s.count(t, "SELECT count(DISTINCT (consumer, id)) FROM effects"))

	t.Logf("%d messages took effect once; log: %d lines, %d bytes, of which dead messages: %d lines, %d bytes; peak heap: %d MiB",
		sent, s.log.lines.Load(), s.log.bytes.Load(), s.log.deadLines.Load(), s.log.deadBytes.Load(), s.peakHeap.Load()>>20)
	require.EqualValues(t, *messages/2, s.log.deadLines.Load())
	require.Less(t, int(s.log.lines.Load()-s.log.deadLines.Load()), 1000)
}

// requireProgressDuringHang checks that the other consumers work while billing's calls hold their connections. No call
// times out until it returns.
func (s *service) requireProgressDuringHang(t *testing.T) {
	defer close(s.mayTimeOut)
	testutil.Eventually(t, "a hanging call of billing", func() bool { return s.hung.Load() > 0 })
	overlaps := s.overlaps.Load()
	latest := s.count(t, "SELECT coalesce(max(id::int), 0) FROM effects")
	s.await(t, (consumers-1)*10, fmt.Sprintf("SELECT count(*) FROM effects WHERE id::int BETWEEN %d AND %d", latest+1, latest+10))
	// Half of the other consumers' load needs two connections.
	testutil.Eventually(t, "concurrent calls of the other consumers", func() bool {
		return s.overlaps.Load() > overlaps
	})
}
