// Package proxy provides a TCP proxy that injects network faults.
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

// Proxy forwards client connections to one server.
type Proxy struct {
	proxy *toxiproxy.Proxy
}

// New starts a proxy for the upstream address. Call [Proxy.Cut] to stop it.
func New(upstream string) (*Proxy, error) {
	port, err := services.FreePort() // the port stays reserved while the proxy is cut
	if err != nil {
		return nil, err
	}
	listen := fmt.Sprintf("127.0.0.1:%d", port)
	server := toxiproxy.NewServer(toxiproxy.NewMetricsContainer(nil), zerolog.Nop())
	p := &Proxy{toxiproxy.NewProxy(server, listen, listen, upstream)}
	return p, p.proxy.Start()
}

// NewURL is like [New], but takes the server's URL and also returns a URL that connects through the proxy.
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

// Address returns the host and port on which the proxy listens.
func (p *Proxy) Address() string { return p.proxy.Listen }

// Hurt adds a Toxiproxy toxic, such as "timeout", to the upstream (client to server) or downstream traffic.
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
