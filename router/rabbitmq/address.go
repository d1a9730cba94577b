package rabbitmq

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/internal/broker/amqpurl"
)

// This file parses Connection.AmqpURI, which can list several nodes of a cluster. It also keeps the passwords in
// those addresses out of logs and errors.

// passwordMask replaces a password, as in [url.URL.Redacted].
const passwordMask = "xxxxx"

// node is the address of one broker node.
type node struct {
	address string // the URL, including any password
	uri     amqp.URI
	hasUser bool // the URL names a user; otherwise uri has the driver's default user
}

// parseNodes returns the nodes that Connection.AmqpURI lists. Its errors never quote the address.
func parseNodes(c wmamqp.ConnectionConfig) ([]node, error) {
	customDial := c.AmqpConfig != nil && c.AmqpConfig.Dial != nil
	overridesVhost := c.AmqpConfig != nil && c.AmqpConfig.Vhost != ""

	addresses, err := splitAddresses(c.AmqpURI, customDial)
	if err != nil {
		return nil, err
	}

	nodes := make([]node, len(addresses))
	for i, address := range addresses {
		uri, err := amqp.ParseURI(address)
		if err != nil {
			return nil, invalidAddressError(addresses, i) // err can quote the password
		}

		// The parser accepts a host such as "a,b" and a port that is out of range, which the standard dialer cannot
		// use. An application's Dial function may give them a meaning, so they are rejected only without one.
		dialable := !strings.Contains(uri.Host, ",") && isPort(uri.Port)
		if !dialable && !customDial {
			return nil, invalidAddressError(addresses, i)
		}

		u, _ := url.Parse(address) // ParseURI has checked the address
		nodes[i] = node{address: address, uri: uri, hasUser: u.User != nil}

		// The nodes must be interchangeable in a failover. AmqpConfig.Vhost replaces the virtual host of every
		// address, so theirs may differ if it is set.
		first := nodes[0].uri
		if uri.Scheme != first.Scheme {
			return nil, errors.New("rabbitmq: Connection.AmqpURI mixes amqp:// and amqps://, so a failover could turn encryption off; use the same scheme in every address")
		}
		if uri.Vhost != first.Vhost && !overridesVhost {
			return nil, fmt.Errorf("rabbitmq: Connection.AmqpURI has different virtual hosts in addresses 1 and %d, so a failover would switch to other queues; use the same virtual host in every address", i+1)
		}
	}

	return nodes, nil
}

// splitAddresses returns one URL for each node. The argument list is Connection.AmqpURI, which can hold several
// URLs, each with several hosts. customDial is set if the application has its own Dial function.
func splitAddresses(list string, customDial bool) ([]string, error) {
	var addresses []string
	for _, address := range amqpurl.Split(list) {
		if isMalformedList(address) {
			return nil, errors.New("rabbitmq: Connection.AmqpURI " + listProblem)
		}

		// The parser reads amqp://a,b/ as the single host "a,b". A custom Dial may interpret that name itself, so it
		// is not split. A colon in the parsed host, as in "a:5672,b", shows a port inside a list, which is split.
		uri, err := amqp.ParseURI(address)
		isOneHostName := err == nil && !strings.Contains(uri.Host, ":")
		if customDial && isOneHostName {
			addresses = append(addresses, address)
		} else {
			addresses = append(addresses, amqpurl.ExpandHosts(address)...)
		}
	}

	return addresses, nil
}

// invalidAddressError describes what is wrong with addresses[i], without quoting it.
func invalidAddressError(addresses []string, i int) error {
	position := ""
	if len(addresses) > 1 {
		position = fmt.Sprintf(" (address %d of %d)", i+1, len(addresses))
	}
	return fmt.Errorf("rabbitmq: Connection.AmqpURI%s %s", position, syntaxProblem(addresses[i]))
}

// String returns the node's URL without its password.
func (n node) String() string { return redactURL(n.address) }

// redactURL returns a broker URL with its passwords masked. It omits the query, which can contain
// the password of a key file.
func redactURL(address string) string {
	u, _ := url.Parse(address) // validate has checked the address
	shown := u.Redacted()

	// Everything before the last @ may be part of a password.
	if hasStrayAt(address) {
		shown = u.Scheme + "://" + passwordMask + shown[strings.LastIndex(shown, "@"):]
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
//
// For example, the password of amqp://user:12/34@host/ contains an unescaped slash. The parser then reads the host
// "user", the port 12 and the virtual host "34@host/".
func (n node) redactError(err error) error {
	if !hasStrayAt(n.address) {
		return err
	}

	text := err.Error()

	// The default virtual host, "/", is no secret, and replacing it would garble every slash in the text.
	if n.uri.Vhost != "/" {
		text = strings.ReplaceAll(text, n.uri.Vhost, passwordMask)
	}

	port := ":" + strconv.Itoa(n.uri.Port)
	text = strings.NewReplacer(n.uri.Host, passwordMask, port, ":"+passwordMask).Replace(text)

	return redactedError{text: text, err: err}
}

// redactedError shows the masked text of an error, while errors.Is and errors.As still find the original.
type redactedError struct {
	text string
	err  error
}

func (e redactedError) Error() string { return e.text }
func (e redactedError) Unwrap() error { return e.err }
