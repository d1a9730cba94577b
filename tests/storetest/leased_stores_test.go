package storetest_test

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/storetest"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestLeased(t *testing.T) {
	for _, d := range suites {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			open := d.prepareSuite(t)
			storetest.Leased(t, storetest.LeasedHarness{
				Features: d.features,
				New: func(t testing.TB) (*uow.UnitOfWork, storetest.LeasedStore) {
					work := open(t)
					return work, inboxstore.New(work)
				},
			})
		})
	}
}
