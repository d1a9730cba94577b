//go:build release

package incident_test

import (
	"io"
	"net"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// slowLink is a proxy that delays and counts round trips. A round trip begins when the client
// writes after a response.
type slowLink struct {
	dsn   string
	delay time.Duration
	trips atomic.Int64
}

func newSlowLink(t *testing.T, dsn string, delay time.Duration) *slowLink {
	address, err := url.Parse(dsn)
	require.NoError(t, err)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)

	upstream := address.Host
	address.Host = listener.Addr().String()
	l := &slowLink{dsn: address.String(), delay: delay}

	var running sync.WaitGroup
	t.Cleanup(func() {
		assert.NoError(t, listener.Close())
		running.Wait()
	})

	running.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			server, err := new(net.Dialer).DialContext(t.Context(), "tcp", upstream)
			if !assert.NoError(t, err) {
				return
			}

			var awaited atomic.Bool // the client has written since the last response
			running.Go(func() {
				relay(server, client, func() {
					if !awaited.Swap(true) {
						l.trips.Add(1)
						time.Sleep(l.delay)
					}
				})
			})

			running.Go(func() { relay(client, server, func() { awaited.Store(false) }) })
		}
	})

	return l
}

// relay copies from source until either connection ends, and calls before for each chunk.
func relay(target io.WriteCloser, source io.Reader, before func()) {
	defer target.Close()
	chunk := make([]byte, 64<<10)
	for n, err := source.Read(chunk); err == nil; n, err = source.Read(chunk) {
		before()
		if _, err := target.Write(chunk[:n]); err != nil {
			return
		}
	}
}
