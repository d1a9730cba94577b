package postgres_test

import (
	"context"
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// name is a proxy that acts like a database's DNS name. Its target can change, but existing
// connections stay with their server.
type name struct {
	listener net.Listener
	target   atomic.Value
	reached  atomic.Int64 // number of connections made
	wait     sync.WaitGroup
	watch    io.Writer // receives client data before the server does
	mu       sync.Mutex
	open     []net.Conn
}

// newName starts a proxy for dsn and returns it with a DSN that connects through it.
func newName(t *testing.T, dsn string, watch ...io.Writer) (*name, string) {
	u, err := url.Parse(dsn)
	require.NoError(t, err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)

	n := &name{listener: l, watch: io.MultiWriter(watch...)}
	n.lead(t, dsn)
	n.wait.Go(n.accept)

	t.Cleanup(func() {
		l.Close()
		n.mu.Lock()
		for _, c := range n.open {
			c.Close()
		}
		n.mu.Unlock()
		n.wait.Wait()
	})

	u.Host = l.Addr().String()
	return n, u.String()
}

// lead makes new connections go to the server of dsn.
func (n *name) lead(t *testing.T, dsn string) {
	u, err := url.Parse(dsn)
	require.NoError(t, err)
	n.target.Store(u.Host)
}

func (n *name) accept() {
	for {
		client, err := n.listener.Accept()
		if err != nil {
			return
		}

		server, err := net.Dial("tcp", n.target.Load().(string))
		if err != nil {
			client.Close()
			continue
		}

		n.reached.Add(1)
		n.mu.Lock()
		n.open = append(n.open, client, server)
		n.mu.Unlock()

		n.wait.Go(func() {
			_, _ = io.Copy(client, server)
			client.Close()
		})

		n.wait.Go(func() {
			_, _ = io.Copy(server, io.TeeReader(client, n.watch))
			server.Close()
		})
	}
}

// openMortal is like fixture.OpenPlain, but ignores errors from Close, because the server may have been killed.
func openMortal(t *testing.T, dsn string) *sqlx.DB {
	db, err := sqlx.Open("postgres", dsn)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return db
}

func distinct(ids []string) int {
	seen := map[string]bool{}
	for _, id := range ids {
		seen[id] = true
	}
	return len(seen)
}

// A19: a write in an explicitly read-only transaction is the caller's bug, not a failover, so the
// pool keeps its connections.
func TestA19_WriteInAReadOnlyTransaction(t *testing.T) {
	_, dsn := fixture.OpenPostgresDSN(t)
	for _, a := range []fixture.Driver{fixture.PQPrepared, fixture.PgxNative} {
		t.Run(a.Name, func(t *testing.T) {
			server, through := newName(t, dsn)
			work := a.Open(t, through, 2).Work
			for range 10 {
				require.Error(t, work.Do(t.Context(), func(ctx context.Context) error {
					conn, err := work.Conn(ctx)
					require.NoError(t, err)
					_, err = conn.Exec(ctx, `DELETE FROM effects`)
					return err
				}, uow.ReadOnly()))
			}

			require.LessOrEqual(t, server.reached.Load(), int64(3))
		})
	}
}
