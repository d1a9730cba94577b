//go:build extended

package allocations_test

import (
	"math"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

func mallocs() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.Mallocs
}

// The counts include Watermill's router, the driver and the handler, but not the subscriber. Each limit is less
// than one allocation above the measured count. Lower it after an improvement, and justify any increase.
func TestAllocationsPerMessage(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // steadies the size of the batches

	for _, c := range []struct {
		driver fixture.Driver
		name   string
		batch  int
		limit  float64
	}{
		{fixture.PgxNative, "plain", 0, 83.9},
		{fixture.PgxNative, "batch", 100, 37},
		{fixture.PQPrepared, "plain", 0, 131.5},
		{fixture.PQPrepared, "batch", 100, 49.9},
	} {
		t.Run(c.driver.Name+"/"+c.name, func(t *testing.T) {
			s := newService(t, settings{driver: c.driver, subscriber: router.SubscriberConfig{Batch: c.batch}})
			least := math.Inf(1)

			// Background work, new connections and small batches only add allocations, so the best round counts.
			for round := 0; round < 50 && (round < 3 || least > c.limit); round++ {
				messages := s.messages(100)
				before := mallocs()
				s.deliver(t, messages)
				least = min(least, float64(mallocs()-before)/float64(len(messages)))
			}

			t.Logf("%.1f allocations per message", least)
			require.LessOrEqual(t, least, c.limit)
		})
	}
}
