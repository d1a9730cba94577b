package main

import (
	"context"
	"io"
	"net"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"
)

// delayProxy adds a delay to every round trip to a server. Like a network, it delays each request independently, so
// pipelined requests do not wait for each other's delay.
type delayProxy struct {
	url   string // the server's URL, with the proxy as its host
	delay time.Duration

	held, requests atomic.Int64 // nanoseconds in total, and the number of requests that they cover
}

func newDelayProxy(t *T, server string, delay time.Duration) *delayProxy {
	address, err := url.Parse(server)
	require.NoError(t, err)
	require.NotEmpty(t, address.Port(), "the delay proxy needs a server URL with a host and a port")

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	upstream := address.Host
	address.Host = listener.Addr().String()

	p := &delayProxy{url: address.String(), delay: delay}

	ctx, cancel := context.WithCancel(context.Background())
	var group sync.WaitGroup
	group.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}

			group.Go(func() {
				if err := p.serve(ctx, client, upstream); err != nil {
					t.Errorf("delay proxy: %w", err)
				}
			})
		}
	})

	t.Cleanup(func() {
		require.NoError(t, listener.Close())
		cancel()
		group.Wait()
	})

	return p
}

// serve relays one connection until either end closes it or ctx is canceled.
func (p *delayProxy) serve(ctx context.Context, client net.Conn, upstream string) error {
	defer func() { _ = client.Close() }()
	server, err := net.Dial("tcp", upstream)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()

	type request struct {
		data     []byte
		received time.Time
	}

	requests := make(chan request, 1024)
	var group sync.WaitGroup
	group.Go(func() {
		_, _ = io.Copy(client, server)
		_ = client.Close()
	})

	group.Go(func() {
		defer close(requests)
		buffer := make([]byte, 64<<10)
		for {
			n, err := client.Read(buffer)
			if err != nil {
				return
			}
			requests <- request{slices.Clone(buffer[:n]), time.Now()}
		}
	})

	for r := range requests {
		time.Sleep(p.delay - time.Since(r.received))
		p.held.Add(int64(time.Since(r.received)))
		p.requests.Add(1)
		_, _ = server.Write(r.data) // after an error, the copy above closes the client
	}

	_ = server.Close()
	group.Wait()
	return nil
}

// meanDelay returns the mean time in milliseconds for which requests were held since the previous call.
func (p *delayProxy) meanDelay() float64 {
	return milliseconds(time.Duration(p.held.Swap(0) / max(1, p.requests.Swap(0))))
}

// pingTime returns the median round trip of an idle pool in milliseconds.
func pingTime(t *T, pool *pgxpool.Pool) float64 {
	conn, err := pool.Acquire(t.Context())
	require.NoError(t, err)
	defer conn.Release()

	took := make([]float64, 21)
	for i := range took {
		began := time.Now()
		require.NoError(t, conn.Ping(t.Context()))
		took[i] = milliseconds(time.Since(began))
	}

	return spread(took).Median
}

func milliseconds(d time.Duration) float64 { return d.Seconds() * 1000 }
