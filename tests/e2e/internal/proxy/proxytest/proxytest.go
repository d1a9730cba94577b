// Package proxytest starts proxies that stop with their test.
package proxytest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy"
)

// Proxy is a [proxy.Proxy] for a test: what fails there fails the test.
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

// NewURL is New in front of a server that is given by its URL, and returns the URL that
// leads through the proxy.
func NewURL(t testing.TB, address string) (p *Proxy, through string) {
	t.Helper()
	inner, through, err := proxy.NewURL(address)
	require.NoError(t, err)
	t.Cleanup(inner.Cut)
	return &Proxy{inner}, through
}

// Hurt adds a toxic, such as "timeout", to what flows upstream (from the client) or downstream.
func (p *Proxy) Hurt(t testing.TB, toxic, stream string, attributes map[string]any) {
	t.Helper()
	require.NoError(t, p.Proxy.Hurt(toxic, stream, attributes))
}

// Restore lets connections through again.
func (p *Proxy) Restore(t testing.TB) {
	t.Helper()
	require.NoError(t, p.Proxy.Restore())
}
