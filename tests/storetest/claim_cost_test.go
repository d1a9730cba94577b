//go:build extended

package storetest_test

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/claimtest"
)

func TestC3_DueMessageIsClaimedBesideScheduledKeys(t *testing.T) {
	for _, d := range claimDatabases {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			work := d.prepare(t)(t)

			claimtest.ScheduledKeys(t, outboxstore.New(work))
			claimtest.ScheduledKeys(t, claimtest.Inbox(work, "billing"))
		})
	}
}

func TestC3_C7_ClaimsWithoutABacklog(t *testing.T) {
	for _, d := range claimDatabases {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			claimtest.Trickle(t, d.prepare(t)(t))
		})
	}
}
