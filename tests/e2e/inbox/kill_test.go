//go:build extended

package inbox_test

import (
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

// A8, A19: under load, connections are killed repeatedly before, during and after COMMIT. Each message is delivered
// until it is acked, and then again, as if the broker had lost the ack.
func TestA8_A19_ConnectionKilledAroundCommit(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()
	for _, a := range []fixture.Driver{fixture.PQPrepared, fixture.PgxNative} {
		for _, way := range arrangements {
			t.Run(a.Name+" "+way.name, func(t *testing.T) { connectionKilledAroundCommit(t, a, way) })
		}
	}
}

func connectionKilledAroundCommit(t *testing.T, a fixture.Driver, way arrangement) {
	const workers = 8
	kills := int32(fixture.Size(25, 100))
	direct, dsn := fixture.OpenPostgresDSN(t)
	proxy, through := newCommitProxy(t, dsn, direct.DB)
	db := a.Open(t, through, workers)
	handler := way.once(db.Work, middleware.UnitOfWorkConfig{WaitInitial: 5 * time.Millisecond, WaitMax: 50 * time.Millisecond},
		func(msg *message.Message) error { return db.Effect(msg.Context(), "racer", msg.UUID) })

	var mu sync.Mutex
	next := 0

	// take returns the next message number, and arms the proxy for a moment that needs more kills.
	take := func() (i int, more bool) {
		mu.Lock()
		defer mu.Unlock()

		missing := false
		for _, m := range []moment{before, during, after} {
			if proxy.killed[m].Load() < kills {
				missing = true
				if rand.IntN(3) == 0 {
					proxy.next.CompareAndSwap(int32(never), int32(m))
				}
			}
		}

		if missing {
			next++
		}

		return next - 1, missing
	}

	var all sync.WaitGroup
	for range workers {
		all.Go(func() {
			for {
				i, more := take()
				if !more {
					return
				}

				for deliveries := 0; deliveries < 2; {
					if _, err := handler(fixture.Delivery(t.Context(), i)); err == nil {
						deliveries++
					}
				}
			}
		})
	}

	all.Wait()
	t.Logf("%d messages; killed before COMMIT %d, during %d, after %d", next,
		proxy.killed[before].Load(), proxy.killed[during].Load(), proxy.killed[after].Load())
	fixture.RequireOnce(t, direct, "racer", next)

	// pgx closes broken connections asynchronously.
	testutil.EventuallyEqual(t, "the release of every connection", 0, db.InUse)
}
