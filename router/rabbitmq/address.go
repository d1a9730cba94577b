package rabbitmq

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/base/amqpurl"
)

// mask replaces a password, as in [url.URL.Redacted].
const mask = "xxxxx"

// node is the address of one broker node.
type node struct {
	address string // the URL, including any password
	uri     amqp.URI
	hasUser bool // the URL names a user; otherwise uri has the driver's default user
}

// parseNodes returns the nodes that Connection.AmqpURI lists. Its errors never quote the address.
func parseNodes(c wmamqp.ConnectionConfig) ([]node, error) {
	customDial := c.AmqpConfig != nil && c.AmqpConfig.Dial != nil
	var addresses []string
	for _, address := range amqpurl.Split(c.AmqpURI) {
		if isMalformedList(address) {
			return nil, errors.New("rabbitmq: Connection.AmqpURI " + listFault)
		}

		// A custom Dial may interpret a host name such as "a,b" itself.
		if uri, err := amqp.ParseURI(address); customDial && err == nil && !strings.Contains(uri.Host, ":") {
			addresses = append(addresses, address)
		} else {
			addresses = append(addresses, amqpurl.ExpandHosts(address)...)
		}
	}

	nodes := make([]node, len(addresses))
	for i, address := range addresses {
		uri, err := amqp.ParseURI(address) // err is not reported, because it can quote the password
		if err != nil || (!customDial && (strings.Contains(uri.Host, ",") || !isPort(uri.Port))) {
			position := ""
			if len(addresses) > 1 {
				position = fmt.Sprintf(" (address %d of %d)", i+1, len(addresses))
			}
			return nil, fmt.Errorf("rabbitmq: Connection.AmqpURI%s %s", position, syntaxFault(address))
		}

		u, _ := url.Parse(address) // ParseURI has checked the address
		nodes[i] = node{address: address, uri: uri, hasUser: u.User != nil}
		switch first := nodes[0].uri; {
		case uri.Scheme != first.Scheme:
			return nil, errors.New("rabbitmq: Connection.AmqpURI mixes amqp:// and amqps://, so a failover could turn encryption off; use the same scheme in every address")
		case uri.Vhost != first.Vhost && (c.AmqpConfig == nil || c.AmqpConfig.Vhost == ""):
			return nil, fmt.Errorf("rabbitmq: Connection.AmqpURI has different virtual hosts in addresses 1 and %d, so a failover would switch to other queues; use the same virtual host in every address", i+1)
		}
	}

	return nodes, nil
}

// String returns the node's URL without its password.
func (n node) String() string { return redacted(n.address) }

// redacted returns a broker URL with its passwords masked. It omits the query, which can contain
// the password of a key file.
func redacted(address string) string {
	u, _ := url.Parse(address) // validate has checked the address
	shown := u.Redacted()
	if hasStrayAt(address) {
		shown = u.Scheme + "://" + mask + shown[strings.LastIndex(shown, "@"):]
	}
	shown, _, _ = strings.Cut(shown, "?")
	return shown
}

// hasStrayAt reports whether a URL has an @ outside its user info. That @ may mark the end of a
// password that the parser did not recognize, because the password contains an unescaped slash or
// belongs to a second address without a scheme.
func hasStrayAt(address string) bool {
	u, _ := url.Parse(address) // validate has checked the address
	u.User = nil
	return strings.Contains(u.String(), "@")
}

// redactError masks the host, port and virtual host in a dial error if they may be parts of a
// password. The resolver and the broker quote them in their errors.
func (n node) redactError(err error) error {
	if !hasStrayAt(n.address) {
		return err
	}
	text := strings.NewReplacer(n.uri.Host, mask, ":"+strconv.Itoa(n.uri.Port), ":"+mask).Replace
	if n.uri.Vhost == "/" {
		return redactedError{text(err.Error()), err}
	}
	return redactedError{text(strings.ReplaceAll(err.Error(), n.uri.Vhost, mask)), err}
}

// redactedError replaces the text of an error.
type redactedError struct {
	text string
	err  error
}

func (e redactedError) Error() string { return e.text }
func (e redactedError) Unwrap() error { return e.err }
