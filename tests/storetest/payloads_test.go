package storetest_test

import (
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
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
INSERT INTO outbox_messages (topic, message_id, tenant_id, idempotency_key, ordering_key, payload, metadata, content_type, source, occurred_at, due_at)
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
