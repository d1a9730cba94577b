package outboxstore_test

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestC6_BurstsOfFailuresDoNotStarveTheirTopic(t *testing.T) {
	// Without another healthy topic, the first burst looks like a broker outage.
	for earlier, limit := range map[string]time.Duration{"orders": 22 * time.Second, "audit": 15 * time.Second} {
		t.Run("after a message to "+earlier, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newPartialOutage(t, errPartition)
				defer o.run(outboxstore.ForwarderConfig{})()

				o.traffic(earlier, time.Second, time.Second)
				o.add("orders", "a", "bad-created", "bad-paid", "bad-shipped")

				for range 4 {
					o.addBad(100)
					o.traffic("orders", time.Second, 10*time.Second)
				}

				o.traffic("orders", 5*time.Second, 30*time.Second)
				_, _, slowest := o.observe()
				assert.Less(t, slowest, limit)

				o.end()
				time.Sleep(70 * time.Second)
				bad, _, _ := o.observe()
				assert.Len(t, bad, 403)

				var keyed []string
				for _, id := range bad {
					if _, err := strconv.Atoi(id[len("bad"):]); err != nil {
						keyed = append(keyed, id)
					}
				}

				assert.Equal(t, []string{"bad-created", "bad-paid", "bad-shipped"}, keyed)
			})
		})
	}
}

// The burst is too large for all rows to get a turn within MaxPause, so some are delayed repeatedly.
func TestC6_DelayedRowsDoNotCountAsFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newPartialOutage(t, errPartition)
		defer o.run(outboxstore.ForwarderConfig{MaxPause: 5 * time.Second})()
		o.traffic("audit", time.Second, time.Second)
		o.addBad(500)
		o.traffic("orders", time.Second, time.Second)
		o.traffic("audit", 5*time.Second, time.Minute)
		_, _, slowest := o.observe()
		assert.Less(t, slowest, 50*time.Second)
	})
}
