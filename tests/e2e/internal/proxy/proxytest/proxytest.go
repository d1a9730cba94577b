// Package proxytest starts proxies that stop with their test.
package proxytest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy"
)

// Proxy wraps a [proxy.Proxy] and fails the test on any error.
type Proxy struct {
	*proxy.Proxy
}

// New starts a proxy in front of an address and stops it with the test.
func New(t testing.TB, upstream string) *Proxy {
	t.Helper()
	p, err := proxy.New(upstream)
	require.NoError(t, err)
	t.Cleanup(p.Cut)
	return &Proxy{p}
}

// NewURL starts a proxy for the server's URL and returns it with a URL that connects through it. The
// proxy stops when the test ends.
func NewURL(t testing.TB, address string) (p *Proxy, through string) {
	t.Helper()
	inner, through, err := proxy.NewURL(address)
	require.NoError(t, err)
	t.Cleanup(inner.Cut)
	return &Proxy{inner}, through
}

// Hurt adds a Toxiproxy toxic, such as "timeout", to the upstream (client to server) or downstream traffic.
func (p *Proxy) Hurt(t testing.TB, toxic, stream string, attributes map[string]any) {
	t.Helper()
	require.NoError(t, p.Proxy.Hurt(toxic, stream, attributes))
}

// Restore lets connections through again.
func (p *Proxy) Restore(t testing.TB) {
	t.Helper()
	require.NoError(t, p.Proxy.Restore())
}
