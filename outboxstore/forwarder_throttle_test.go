package outboxstore_test

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func TestC6_BurstsOfFailuresDoNotStarveTheirTopic(t *testing.T) {
	testutil.Extended(t) // the backlog costs seconds of SQL

	// Without another healthy topic, the first burst looks like a broker outage.
	for earlier, limit := range map[string]time.Duration{"orders": 22 * time.Second, "audit": 15 * time.Second} {
		t.Run("after a message to "+earlier, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newPartialOutage(t, errPartition)
				defer o.run(outboxstore.ForwarderConfig{})()

				o.send(traffic{topic: earlier, every: time.Second, lasting: time.Second})
				o.add("orders", "a", "bad-created", "bad-paid", "bad-shipped")

				for range 4 {
					o.addBad(100)
					o.send(traffic{topic: "orders", every: time.Second, lasting: 10 * time.Second})
				}

				o.send(traffic{topic: "orders", every: 5 * time.Second, lasting: 30 * time.Second})
				assert.Less(t, o.longestHealthyWait(), limit)

				o.endOutage()
				time.Sleep(70 * time.Second)
				bad := o.publishedBad()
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
		o.send(traffic{topic: "audit", every: time.Second, lasting: time.Second})

		o.addBad(500)
		o.send(traffic{topic: "orders", every: time.Second, lasting: time.Second})
		o.send(traffic{topic: "audit", every: 5 * time.Second, lasting: time.Minute})

		assert.Less(t, o.longestHealthyWait(), 50*time.Second)
	})
}
