//go:build extended

package throttle

import (
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// The test is not parallel, because it measures the heap of the process.
func TestB18_BacklogCostsNoTurnWriteOrMemory(t *testing.T) {
	testutil.Extended(t)

	for _, d := range []dialect.Dialect{dialect.SQLite, dialect.Postgres, dialect.MySQL} {
		t.Run(d.Name, func(t *testing.T) {
			var heaps []int
			for _, n := range []int{fixture.Size(300, 10_000), fixture.Size(3000, 100_000)} {
				t.Run(strconv.Itoa(n), func(t *testing.T) { heaps = append(heaps, serveBacklog(t, newSite(t, d), n)) })
			}
			if len(heaps) == 2 {
				const noise = 512 << 10 // the number of open connections varies
				require.Less(t, heaps[1], heaps[0]+noise, "live heap with ten times the backlog")
			}
		})
	}
}

// serveBacklog checks the turns and the writes with n messages of one tenant. It returns the replica's live heap.
func serveBacklog(t *testing.T, s *site, n int) (heap int) {
	if s.dialect.Name == dialect.SQLite.Name { // a busy SQLite serves connections unfairly, which delays a claimed message
		s.db.SetMaxOpenConns(1)
	}

	for chunk := range slices.Chunk(envelopes("large", "", "large", n), 1000) {
		for _, e := range chunk {
			e.Message.Payload = make([]byte, 256)
		}
		s.accept(chunk)
	}

	s.logUpdates()
	before := liveHeap()

	rule := throttle.Rule{Running: 4, Starts: 100, Burst: 2}
	var hold atomic.Bool
	var held atomic.Int64
	s.replica(router.Config{}, router.Leased, throttle.Config{Total: rule}, func(msg *message.Message) error {
		err := s.record(msg)
		if hold.Load() {
			held.Add(1)
			<-t.Context().Done()
		}
		return err
	})

	s.awaitStarts(fixture.Size(10, 500))
	s.accept(envelopes("small", "", "small", 1))
	earlier := len(s.started())
	s.await("the start of the other tenant's message", func() bool { return slices.Contains(s.started(), "small0") })

	position := slices.Index(s.started(), "small0") + 1 - earlier
	require.LessOrEqual(t, position, 10, "starts until the other tenant's first message")

	hold.Store(true) // once all slots are held, every claimed message has started
	testutil.EventuallyEqual(t, "a held message in every slot", rule.Running, func() int {
		return int(held.Load())
	}, testutil.Showing(s.log.String))
	require.Equal(t, len(s.started()), s.count("(SELECT DISTINCT seq FROM updates) AS u"), "updated rows")

	heap = liveHeap() - before
	t.Logf("the other tenant had start %d; %d rows started and updated; live heap %d KiB", position, len(s.started()), heap>>10)
	return heap
}

// logUpdates records every update of a stored message in the table updates.
func (s *site) logUpdates() {
	s.exec("CREATE TABLE updates (seq bigint)")
	action := "BEGIN INSERT INTO updates VALUES (OLD.seq); END"
	if s.dialect.Name == dialect.Postgres.Name {
		s.exec("CREATE FUNCTION log_update() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO updates VALUES (OLD.seq); RETURN NULL; END'")
		action = "EXECUTE FUNCTION log_update()"
	}
	s.exec("CREATE TRIGGER log_update AFTER UPDATE ON shop_stored FOR EACH ROW " + action)
}

func liveHeap() int {
	runtime.GC()
	runtime.GC() // a sync.Pool survives one collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}
