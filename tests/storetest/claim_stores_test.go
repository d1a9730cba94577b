package storetest_test

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/claimtest"
	"github.com/watermill-inbox/watermill-inbox/uow"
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

	t.Run("memory", func(t *testing.T) { claimtest.Bytes(t, outboxstore.NewMemory(uow.NewMemory())) })
}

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

func TestC3_FirstOrderingKeyIsClaimedInOrder(t *testing.T) {
	for _, d := range claimDatabases {
		t.Run(d.name, func(t *testing.T) { claimtest.FirstKey(t, claimtest.Inbox(d.prepare(t)(t), "billing")) })
	}
}

// A copy of the PostgreSQL dialect can replace claim_marked with claim_bounded, and keep claim_keyless.
// Its claim_due_keys then has the arguments and columns of claim_bounded.
func TestC3_DialectWithoutKeyMark(t *testing.T) {
	files := fstest.MapFS{}
	names, err := fs.Glob(dialect.Postgres.SQL, "*.sql")
	require.NoError(t, err)

	for _, name := range names {
		text, err := fs.ReadFile(dialect.Postgres.SQL, name)
		require.NoError(t, err)
		files[name] = &fstest.MapFile{Data: text}
	}

	head, claims, found := strings.Cut(string(files["stored.sql"].Data), "-- name: claim_marked")
	require.True(t, found)

	keyless := regexp.MustCompile(`(?s)-- name: claim_keyless\n.*?;\n`).FindString(claims)
	require.NotEmpty(t, keyless)

	unmarked := strings.NewReplacer(
		keyless, keyless, // claim_keyless stays unchanged
		"$13::bigint", "-1",
		", (SELECT min(seq) FROM keys)", "",
		"claimed.*, NULL::bigint", "claimed.*",
	)
	files["stored.sql"].Data = []byte(head + "-- name: claim_bounded" + unmarked.Replace(claims))

	own := dialect.Postgres
	own.SQL = files

	open := database{driver: "pgx", dialect: own}.prepare(t)

	claimtest.FirstKey(t, claimtest.Inbox(open(t), "billing"))
	claimtest.ScheduledKeys(t, claimtest.Inbox(open(t), "shipping"))
}

func TestC3_LockedRowDoesNotHoldBackOthers(t *testing.T) {
	claimtest.LockedRows(t, outboxstore.New(database{driver: "pgx", dialect: dialect.Postgres}.prepare(t)(t)))
}

func TestClaimIsFilteredByTopic(t *testing.T) {
	for _, d := range claimDatabases {
		t.Run(d.name, func(t *testing.T) { claimtest.Topic(t, claimtest.Inbox(d.prepare(t)(t), "billing")) })
	}
}
