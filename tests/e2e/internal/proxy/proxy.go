// Package proxy stands between a client and a server, and hurts the connections.
package proxy

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/Shopify/toxiproxy/v2"
	"github.com/rs/zerolog"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// Proxy is one way from clients to a server.
type Proxy struct {
	proxy *toxiproxy.Proxy
}

// New starts a proxy in front of an address. Cut ends it.
func New(upstream string) (*Proxy, error) {
	port, err := services.FreePort() // it stays ours while the proxy is cut
	if err != nil {
		return nil, err
	}
	listen := fmt.Sprintf("127.0.0.1:%d", port)
	server := toxiproxy.NewServer(toxiproxy.NewMetricsContainer(nil), zerolog.Nop())
	p := &Proxy{toxiproxy.NewProxy(server, listen, listen, upstream)}
	return p, p.proxy.Start()
}

// NewURL is New in front of a server that is given by its URL, and returns the URL that leads through
// the proxy.
func NewURL(address string) (p *Proxy, through string, err error) {
	u, err := url.Parse(address)
	if err != nil {
		return nil, "", err
	}
	if p, err = New(u.Host); err != nil {
		return nil, "", err
	}
	u.Host = p.proxy.Listen
	return p, u.String(), nil
}

// Address is where the proxy listens: host and port.
func (p *Proxy) Address() string { return p.proxy.Listen }

// Hurt adds a toxic, such as "timeout", to what flows upstream (from the client) or downstream.
func (p *Proxy) Hurt(toxic, stream string, attributes map[string]any) error {
	text, err := json.Marshal(map[string]any{"name": toxic + stream, "type": toxic, "stream": stream, "attributes": attributes})
	if err != nil {
		return err
	}
	_, err = p.proxy.Toxics.AddToxicJson(strings.NewReader(string(text)))
	return err
}

// Heal removes every toxic.
func (p *Proxy) Heal() { p.proxy.Toxics.ResetToxics(context.Background()) }

// Cut closes every connection, and refuses new ones until [Proxy.Restore].
func (p *Proxy) Cut() { p.proxy.Stop() }

// Restore lets connections through again.
func (p *Proxy) Restore() error { return p.proxy.Start() }
