package storetest_test

import (
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// D8: a dialect that adds its own append_hex to the built-in file also has append_binary.
func TestD8_CustomAppendTakesPrecedence(t *testing.T) {
	const custom = `
-- name: append_hex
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
