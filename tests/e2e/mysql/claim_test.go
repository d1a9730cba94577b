//go:build extended

package mysql_test

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/claimtest"
)

func TestC3_ClaimIsLimitedByBytes(t *testing.T) {
	work := ways[0].open(t, long)
	claimtest.Bytes(t, outboxstore.New(work))
	claimtest.Bytes(t, claimtest.Inbox(work, "billing"))
}

func TestC3_DueMessageIsClaimedBesideScheduledKeys(t *testing.T) {
	work := ways[0].open(t, long)
	claimtest.ScheduledKeys(t, outboxstore.New(work))
	claimtest.ScheduledKeys(t, claimtest.Inbox(work, "billing"))
}

func TestClaimIsFilteredByTopic(t *testing.T) {
	claimtest.Topic(t, claimtest.Inbox(ways[0].open(t, long), "billing"))
}

func TestC3_C7_ClaimsWithoutABacklog(t *testing.T) { claimtest.Trickle(t, ways[0].open(t, long)) }
