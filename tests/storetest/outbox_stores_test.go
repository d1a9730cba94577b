package storetest_test

import (
	"slices"
	"testing"
	"time"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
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

	t.Run("memory", func(t *testing.T) {
		t.Parallel()

		storetest.Outbox(t, storetest.OutboxHarness{
			New: func(testing.TB) (store, second storetest.OutboxStore) {
				m := outboxstore.NewMemory(uow.NewMemory(), outboxstore.LockWait(storetest.LongWait))
				return m, m
			},
			Impatient: func(testing.TB) (store, second storetest.OutboxStore) {
				m := outboxstore.NewMemory(uow.NewMemory(), outboxstore.LockWait(storetest.ShortWait))
				return m, m
			},
		})
	})
}
