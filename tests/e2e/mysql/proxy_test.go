//go:build extended

package mysql_test

import (
	"bytes"
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// withoutShow imitates a proxy that rejects SHOW VARIABLES, by turning it into a syntax error.
type withoutShow struct {
	net.Conn
	rejected *atomic.Bool
}

func (c withoutShow) Write(packet []byte) (int, error) {
	if before, after, found := bytes.Cut(packet, []byte("SHOW SESSION VARIABLES")); found {
		c.rejected.Store(true)
		packet = bytes.Join([][]byte{before, after}, []byte("SHOW SESSION XXXXXXXXX"))
	}
	return c.Conn.Write(packet)
}

func TestD3_MigrateBehindProxyThatRejectsShowVariables(t *testing.T) {
	var rejected atomic.Bool
	mysql.RegisterDialContext("noshow", func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return withoutShow{conn, &rejected}, err
	})

	db := openOne(t, strings.Replace(servicetest.MySQLDSN(t), "@tcp(", "@noshow(", 1))
	require.NoError(t, migrate.Up(t.Context(), db, dialect.MySQL))
	require.NoError(t, migrate.Down(t.Context(), db, dialect.MySQL))
	require.True(t, rejected.Load())
}
