//go:build extended

package mysql_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// rewritingConn replaces text in the statements that it sends.
type rewritingConn struct {
	net.Conn
	from, to string
}

func (c rewritingConn) Write(packet []byte) (int, error) {
	padded := fmt.Sprintf("%-*s", len(c.from), c.to) // the packet's header holds its length
	return c.Conn.Write(bytes.ReplaceAll(packet, []byte(c.from), []byte(padded)))
}

// throughProxy returns a connection that is relayed to backend. Like a pooling proxy, the relay keeps backend open
// for other clients after its own client has left.
func throughProxy(t *testing.T, backend net.Conn) (net.Conn, error) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	defer func() { _ = listener.Close() }()

	client, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		return nil, err
	}
	frontend, err := listener.Accept()
	if err != nil {
		return nil, err
	}

	var relays sync.WaitGroup
	relays.Go(func() { _, _ = io.Copy(backend, frontend) })
	relays.Go(func() { _, _ = io.Copy(frontend, backend) })
	t.Cleanup(func() {
		_ = frontend.Close()
		_ = backend.Close()
		relays.Wait()
	})
	return client, nil
}

func TestAbandonedSessionIsKilledOnlyWithProof(t *testing.T) {
	type wrapper func(t *testing.T, socket net.Conn) (net.Conn, error)
	direct := func(_ *testing.T, socket net.Conn) (net.Conn, error) {
		return socket, nil
	}

	rewriting := func(from, to string) wrapper {
		return func(_ *testing.T, socket net.Conn) (net.Conn, error) {
			return rewritingConn{Conn: socket, from: from, to: to}, nil
		}
	}

	unresponsive := func(t *testing.T, socket net.Conn) (net.Conn, error) {
		client, server := net.Pipe()
		t.Cleanup(func() { _ = server.Close() })
		return client, socket.Close()
	}

	tests := []struct {
		name       string
		pooled     wrapper // the connection that runs the statement
		killer     wrapper
		wantKilled bool
	}{
		{name: "direct", pooled: direct, killer: direct, wantKilled: true},
		{name: "behind a proxy", pooled: throughProxy, killer: throughProxy},
		{name: "only the session is behind a proxy", pooled: throughProxy, killer: direct},
		{name: "only the kill is behind a proxy", pooled: direct, killer: throughProxy},
		{name: "same ID on another server", pooled: direct, killer: rewriting("@@hostname", "'other'")},
		{name: "same ID after a restart", pooled: direct, killer: rewriting("UUID_SHORT()", "1")},
		// The server's version stands in for a setting that is not empty.
		{name: "PROXY protocol", pooled: direct, killer: rewriting("'proxy_protocol_networks'", "'version'")},
		{name: "identifying query is rejected", pooled: rewriting("UUID_SHORT()", "MISSING()"), killer: direct},
		{name: "server is unresponsive", pooled: direct, killer: unresponsive},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			table := newBlockedTable(t)
			var dials atomic.Int32
			db := openWithDialer(t, table.dsn, func(_ context.Context, socket net.Conn) (net.Conn, error) {
				if dials.Add(1) == 1 {
					return test.pooled(t, socket)
				}
				return test.killer(t, socket)
			})

			table.abandonInUnitOfWork(db, updateBlockedRow)

			if test.wantKilled {
				table.requireKilled()
			} else {
				require.Equal(t, 1, table.waiting())
			}
		})
	}
}

// A proxy that multiplexes sessions can report the ID of a session that serves another client.
func TestSessionOfAnotherClientIsNotKilled(t *testing.T) {
	table := newBlockedTable(t)
	var foreignID string
	require.NoError(t, table.holder.QueryRow(`SELECT CONNECTION_ID()`).Scan(&foreignID))

	var dials atomic.Int32
	db := openWithDialer(t, table.dsn, func(_ context.Context, socket net.Conn) (net.Conn, error) {
		if dials.Add(1) == 1 {
			return rewritingConn{Conn: socket, from: "CONNECTION_ID()", to: foreignID}, nil
		}
		return socket, nil
	})

	table.abandonInUnitOfWork(db, updateBlockedRow)

	require.NoError(t, table.holder.Commit())
}
