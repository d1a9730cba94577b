//go:build matrix

package brokers

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router"
)

// On a slow database, the broker redelivers a timed-out message before its failure is recorded.
func TestB6_AckTimeoutIsCountedOnASlowDatabase(t *testing.T) {
	t.Parallel()

	onTransports(t, func(t *testing.T, name string) {
		timeout := ackTimeout
		if name == "nats" {
			// The server's deadline also runs while a delivery waits in the client. If the process stalls for
			// half of it, a redelivery can run the handler during the backoff; see docs/behavior/attempts.md.
			timeout = 10 * time.Second
		}

		start := func(t *testing.T, retry router.Retry) *service {
			s := newService(t, name, transports[name].start(t), timeout, 4)

			// The delay exceeds the second that the router reserves at most for the ack.
			_, err := s.db.Exec(`CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(1.2); RETURN NULL; END';
				CREATE TRIGGER delay BEFORE INSERT ON inbox_failures EXECUTE FUNCTION delay()`)
			require.NoError(t, err)
			s.before = takes(2 * timeout)
			s.config.Retry = retry
			s.start()
			s.stage("", "slow")

			return s
		}

		t.Run("without backoff", func(t *testing.T) {
			s := start(t, router.Retry{MaxAttempts: 3, Pauses: []time.Duration{}})
			s.awaitCount("a dead message", 1, func() int { return s.stored(`state = 'dead'`) })
			s.awaitCount("an empty broker", 0, func() int { return s.left(t, s.subscription) })
			assert.Equal(t, 3, s.runsOf("slow"))
		})

		t.Run("with backoff", func(t *testing.T) {
			s := start(t, router.Retry{Pauses: []time.Duration{time.Hour}})
			s.await("a redelivery during the backoff", func() bool {
				return s.earlyRedeliveries() >= 2 || (s.stored(`state <> 'processed'`) == 1 && s.left(t, s.subscription) == 0)
			})
			assert.Equal(t, 1, s.runsOf("slow"))
		})

		t.Run("with backoff and a second replica", func(t *testing.T) {
			s := start(t, router.Retry{Pauses: []time.Duration{time.Hour}})
			s.start()
			s.await("a redelivery during the backoff", func() bool {
				return s.earlyRedeliveries() >= 2 || (s.stored(`state <> 'processed'`) == 1 && s.left(t, s.subscription) == 0)
			})
			assert.LessOrEqual(t, s.runsOf("slow"), 2, "each process runs the handler at most once")
			assert.Zero(t, s.stored(`state = 'dead'`), "an early run is not an attempt")
			assert.Empty(t, s.handled(""))
		})
	}, "nats", "sql")
}
