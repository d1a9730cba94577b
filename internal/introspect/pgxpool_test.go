package introspect

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestChangedPGXPoolIsUnreadable(t *testing.T) {
	type pool struct {
		connect func(context.Context) (string, error)
	}
	connect, err := PGXPoolConnect[string](&pool{func(context.Context) (string, error) { return "conn", nil }})
	require.NoError(t, err)

	conn, err := connect(t.Context())
	require.NoError(t, err)
	require.Equal(t, "conn", conn)

	for _, changed := range []any{&pool{}, &struct{}{}, &struct{ connect func() }{func() {}}} {
		_, err := PGXPoolConnect[string](changed)
		require.ErrorIs(t, err, ErrUnreadable)
	}
}
