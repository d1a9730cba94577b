package storetest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
)

func TestStored(t *testing.T) {
	for _, d := range databases {
		if !slices.Contains([]string{"sqlite", "pq other names", "pgx least privileges", "pgx native"}, d.name) {
			continue // claims and status updates use separate transactions with a fixed isolation level
		}

		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			open := d.prepareSuite(t)
			withLockWait := func(wait time.Duration) func(t testing.TB) (store, second storetest.StoredStore) {
				return func(t testing.TB) (store, second storetest.StoredStore) {
					work := open(t)
					store = inboxstore.New(work, inboxstore.LockWait(storetest.LongWait))
					second = inboxstore.New(work, inboxstore.LockWait(wait))
					return store, second
				}
			}

			h := storetest.StoredHarness{New: withLockWait(storetest.LongWait), Features: d.features}
			if !d.features.SingleWriter {
				h.Impatient = withLockWait(storetest.ShortWait)
			}

			storetest.Stored(t, h)
		})
	}
}
