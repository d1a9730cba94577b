package storetest_test

import (
	"io/fs"
	"regexp"
	"testing"
	"testing/fstest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// endingByRow contains the first release's statements for completing leased rows.
const endingByRow = `
-- name: complete
UPDATE outbox_messages AS o
SET state = 'forwarded', finished_at = CAST(unixepoch('subsec') * 1000000 AS INTEGER),
    lease_token = NULL, lease_owner = NULL, lease_until = NULL
FROM json_each(?1) AS g
WHERE o.seq = g.value ->> 'seq' AND o.lease_token = g.value ->> 'lease_token' AND o.state = 'leased'
RETURNING seq;

-- name: remove
DELETE FROM outbox_messages
WHERE state = 'leased' AND seq IN (SELECT g.value ->> 'seq' FROM json_each(?1) AS g)
  AND receipt = (SELECT g.value ->> 'receipt' FROM json_each(?1) AS g WHERE g.value ->> 'seq' = outbox_messages.seq LIMIT 1)
RETURNING seq;
`

// D8: a custom dialect written for the first release keeps working.
func TestD8_DialectOfTheFirstRelease(t *testing.T) {
	builtIn, err := fs.ReadFile(dialect.SQLite.SQL, "outbox.sql")
	require.NoError(t, err)
	newer := regexp.MustCompile(`(?s)-- name: \w+_claims\n.*?;\n`)
	require.Len(t, newer.FindAll(builtIn, -1), 2)

	parts, err := fs.ReadFile(dialect.SQLite.SQL, "parts.sql")
	require.NoError(t, err)
	planner, err := fs.ReadFile(dialect.SQLite.SQL, "planner.sql")
	require.NoError(t, err)

	own := dialect.SQLite
	own.SQL = fstest.MapFS{
		"parts.sql":   {Data: parts},
		"planner.sql": {Data: planner},
		"outbox.sql":  {Data: append(newer.ReplaceAll(builtIn, nil), endingByRow...)},
	}
	s := outboxstore.New(database{driver: "sqlite", dialect: own}.prepare(t)(t))
	require.NoError(t, s.Check(t.Context()))

	for _, id := range []string{"a", "b", "c"} {
		_, err := s.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "t", Message: message.NewMessage(id, nil)})
		require.NoError(t, err)
	}

	claimed, err := s.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "o", Limit: 3, Lease: time.Minute})
	require.NoError(t, err)
	require.Len(t, claimed, 3)

	n, err := s.Complete(t.Context(), []outboxstore.Lease{claimed[0].Lease, claimed[1].Lease}, retainRows)
	require.NoError(t, err)
	require.Equal(t, 2, n)

	n, err = s.Complete(t.Context(), []outboxstore.Lease{claimed[2].Lease, claimed[0].Lease}, deleteRows)
	require.ErrorIs(t, err, outboxstore.ErrLeaseLost)
	require.Equal(t, 1, n)

	again, err := s.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "t", Message: message.NewMessage("a", nil)},
		outboxstore.Envelope{Topic: "t", Message: message.NewMessage("c", nil)})
	require.NoError(t, err)
	require.Equal(t, outboxstore.AlreadyEnqueued, again[0].Outcome, "it was kept")
	require.Equal(t, outboxstore.Enqueued, again[1].Outcome, "it was deleted")

	// A dialect with neither set of statements is invalid.
	own.SQL = fstest.MapFS{
		"parts.sql":   {Data: parts},
		"planner.sql": {Data: planner},
		"outbox.sql":  {Data: newer.ReplaceAll(builtIn, nil)},
	}
	incomplete := outboxstore.New(database{driver: "sqlite", dialect: own}.prepare(t)(t))
	require.ErrorContains(t, incomplete.Validate(), "complete, remove")
}
