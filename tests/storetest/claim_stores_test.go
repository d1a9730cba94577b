package storetest_test

import (
	"testing"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/claimtest"
)

var claimDatabases = []database{
	{name: "sqlite", driver: "sqlite", dialect: dialect.SQLite},
	{name: "postgres", driver: "pgx", dialect: dialect.Postgres},
}

func TestC3_ClaimIsLimitedByBytes(t *testing.T) {
	for _, d := range claimDatabases {
		t.Run(d.name, func(t *testing.T) {
			work := d.prepare(t)(t)

			claimtest.Bytes(t, outboxstore.New(work))
			claimtest.Bytes(t, claimtest.Inbox(work, "billing"))
		})
	}
}

func TestC3_FirstOrderingKeyIsClaimedInOrder(t *testing.T) {
	for _, d := range claimDatabases {
		t.Run(d.name, func(t *testing.T) { claimtest.FirstKey(t, claimtest.Inbox(d.prepare(t)(t), "billing")) })
	}
}

func TestC3_LockedRowDoesNotHoldBackOthers(t *testing.T) {
	claimtest.LockedRows(t, outboxstore.New(database{driver: "pgx", dialect: dialect.Postgres}.prepare(t)(t)))
}

func TestClaimIsFilteredByTopic(t *testing.T) {
	for _, d := range claimDatabases {
		t.Run(d.name, func(t *testing.T) { claimtest.Topic(t, claimtest.Inbox(d.prepare(t)(t), "billing")) })
	}
}
