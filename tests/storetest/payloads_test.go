package storetest_test

import (
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/internal/payloadtest"
)

func TestD8_PayloadsAreUnchangedInEveryMode(t *testing.T) {
	for _, d := range modes() {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()
			payloadtest.Unchanged(t, d.prepare(t)(t))
		})
	}
}

// D8: a custom dialect's append_one receives the payload in hexadecimal, as its seventh argument.
func TestD8_DialectWithAppendOne(t *testing.T) {
	const appendOne = `
-- name: append_one
INSERT INTO outbox_messages (topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata,
    content_type, source, occurred_at, due_at)
SELECT ?2, ?3, ?4, ?5, ?6, unhex(?7), ?8, ?9, ?10, ?11, coalesce(?12, 0) WHERE ?1 IS NOT NULL
ON CONFLICT DO NOTHING
RETURNING json_array(json_array(seq, topic, message_id, due_at)), '';
`

	own := firstRelease(dialect.SQLite, "sqlite")
	text, err := fs.ReadFile(own.SQL, "outbox.sql")
	require.NoError(t, err)
	own.SQL = adapted{own: fstest.MapFS{"outbox.sql": {Data: append(text, appendOne...)}}, FS: own.SQL}

	payloadtest.Unchanged(t, database{driver: "sqlite", dialect: own}.prepare(t)(t))
}

// D8: a dialect that adds its own append to the built-in file also has append_binary.
func TestD8_CustomAppendTakesPrecedence(t *testing.T) {
	const custom = `
-- name: append
SELECT no_such_function(?1, ?2);
`

	own := dialect.SQLite
	text, err := fs.ReadFile(own.SQL, "outbox.sql")
	require.NoError(t, err)
	own.SQL = adapted{own: fstest.MapFS{"outbox.sql": {Data: append(text, custom...)}}, FS: own.SQL}

	outbox := outboxstore.New(database{driver: "sqlite", dialect: own}.prepare(t)(t))

	_, err = outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("1", nil)})
	require.ErrorContains(t, err, "no_such_function")
}
