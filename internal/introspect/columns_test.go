package introspect_test

import (
	"database/sql/driver"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/testdata/changed/jackc/pgx/v6/stdlib"
)

func TestChangedRowsAreUnreadable(t *testing.T) {
	for _, rows := range []driver.Rows{&stdlib.Rows{}, &stdlib.OpaqueRows{}, struct{ driver.Rows }{&stdlib.Rows{}}} {
		_, err := introspect.ReadPGXColumn(rows, "_TEXT")
		require.ErrorIs(t, err, introspect.ErrUnreadable)
	}
	_, err := introspect.DriverRows(&struct{}{})
	require.ErrorIs(t, err, introspect.ErrUnreadable)
}
