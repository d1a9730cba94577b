package health

import (
	"bytes"
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

// swallowed makes the proxy abandon the connection that sends it.
const swallowed = "SELECT 'swallowed'"

// halfOpenProxy can abandon its current connections while new connections work.
type halfOpenProxy struct {
	address    string
	close      func()
	generation atomic.Int64
	silent     atomic.Bool // new connections are abandoned too

	mu      sync.Mutex
	servers []net.Conn
}

func newHalfOpenProxy(t *testing.T, upstream string) *halfOpenProxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(context.Background())
	p := &halfOpenProxy{address: listener.Addr().String(), close: func() { cancel(); _ = listener.Close() }}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}

			server, err := net.Dial("tcp", upstream)
			if err != nil {
				_ = client.Close()
				continue
			}

			context.AfterFunc(ctx, func() {
				_ = client.Close()
				_ = server.Close()
			})

			p.mu.Lock()
			p.servers = append(p.servers, server)
			go p.forward(client, server, p.generation.Load())
			go p.forward(server, client, p.generation.Load())
			p.mu.Unlock()
		}
	}()

	return p
}

func (p *halfOpenProxy) forward(from, to net.Conn, generation int64) {
	for buffer := make([]byte, 16<<10); ; {
		n, err := from.Read(buffer)
		if p.silent.Load() || p.generation.Load() != generation || bytes.Contains(buffer[:n], []byte(swallowed)) {
			return
		}

		if bytes.HasPrefix(buffer[:n], []byte(cancelRequest)) {
			sendCancelRequest(to.RemoteAddr().String(), buffer[:n])
			_ = from.Close()
			_ = to.Close()
			return
		}

		if _, failed := to.Write(buffer[:n]); err != nil || failed != nil {
			_ = to.Close()
			return
		}
	}
}

// cancelRequest is the length and the code with which PostgreSQL's cancel request begins.
const cancelRequest = "\x00\x00\x00\x10\x04\xd2\x16\x2e"

// sendCancelRequest uses a connection that abandon does not close, because that would crash PgBouncer 1.18.
func sendCancelRequest(upstream string, request []byte) {
	if server, err := net.Dial("tcp", upstream); err == nil {
		defer func() { _ = server.Close() }()
		_, _ = server.Write(request)
		_, _ = io.Copy(io.Discard, server)
	}
}

// abandon stops forwarding on the current connections, and leaves the clients' side open.
func (p *halfOpenProxy) abandon(closeServerSide bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.generation.Add(1)
	if closeServerSide {
		for _, server := range p.servers {
			_ = server.Close()
		}
	}
}
