package storetest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
)

func TestOutbox(t *testing.T) {
	for _, d := range databases {
		if !slices.Contains([]string{"sqlite", "pq other names", "pgx least privileges", "pgx native"}, d.name) {
			// Claims, status updates and admin operations use separate transactions with a fixed isolation level.
			continue
		}

		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			open := d.prepareSuite(t)
			withLockWait := func(wait time.Duration) func(t testing.TB) (store, second storetest.OutboxStore) {
				return func(t testing.TB) (store, second storetest.OutboxStore) {
					work := open(t)
					store = outboxstore.New(work, outboxstore.LockWait(storetest.LongWait))
					second = outboxstore.New(work, outboxstore.LockWait(wait))
					return store, second
				}
			}

			h := storetest.OutboxHarness{New: withLockWait(storetest.LongWait), Features: d.features}
			if !d.features.SingleWriter {
				h.Impatient = withLockWait(storetest.ShortWait)
			}

			storetest.Outbox(t, h)
		})
	}
}
