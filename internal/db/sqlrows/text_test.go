package sqlrows_test

import (
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/db/sqlrows"
)

func TestTextScansLikeNullString(t *testing.T) {
	for _, src := range []any{nil, "", "expected", "other", []byte(nil), []byte{}, []byte("expected"), []byte("other"), int64(1)} {
		var want sql.NullString
		require.NoError(t, want.Scan(src))
		got := sqlrows.Text{String: "expected"}
		require.NoError(t, got.Scan(src))
		require.Equal(t, want, sql.NullString(got), "%#v", src)
	}
}

func TestTextDoesNotRetainTheDriversBuffer(t *testing.T) {
	var text sqlrows.Text
	buffer := []byte("fresh")
	text.Set(buffer)
	clear(buffer)
	require.Equal(t, sqlrows.Text{String: "fresh", Valid: true}, text)
	text.Set(nil)
	require.Zero(t, text)
}
