package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	// nextNodeAfter is how long a node may take to connect before the next node is dialed as well.
	// The slow dial continues, so a short delay cannot make a busy cluster unreachable.
	nextNodeAfter = time.Second
	// nodeTimeout is the default timeout for connecting to one of several nodes. If all other nodes
	// are down, it limits how long an unresponsive node delays the next attempt to reach them.
	nodeTimeout = 10 * time.Second
)

// errSlowNode is the reason that is logged for a skipped node whose dial had not finished yet.
var errSlowNode = errors.New("the node did not respond before another node connected")

// dialResult is the result of dialing one node.
type dialResult struct {
	index  int // of the node in this round
	conn   *amqp.Connection
	socket *socket
	err    error
}

// dialNodes makes one round of the nodes and returns the first connection that opens. It dials the
// next node as soon as a dial fails, or after nextNodeAfter. The round starts after the node that
// was connected last, because that node has probably just failed.
//
// The reconnect backoff applies between rounds, not between nodes. Only a lost connection causes a
// failover. A connection therefore does not move back to a recovered node, or leave a node that is
// cut off from the cluster but keeps its client connections open.
//
// dialNodes calls the Credentials function once for the whole round, and reorders c.nodes after a success. It needs
// no mutex for that, because only one round runs at a time.
func (c *connection) dialNodes() (*amqp.Connection, *socket, error) {
	l, err := c.fetchLogin()
	if err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrConnection, credentialsError{err: err})
	}

	ctx, cancel := context.WithCancel(c.dialCtx)
	defer cancel()

	nodes := c.nodes
	results := make(chan dialResult)
	roundOver := make(chan struct{})
	defer close(roundOver)

	dial := func(index int) {
		r := dialResult{index: index}
		r.conn, r.socket, r.err = c.dialNode(ctx, nodes[index], l)

		select {
		case results <- r:
		case <-roundOver:
			if r.err == nil { // another node was faster
				_ = r.socket.Close()
			}
		}
	}

	// Each iteration starts the next node's dial, if any is left, and then waits for a result or for nextNodeAfter.
	errs := make([]error, len(nodes))
	started := 0
	failed := 0
	for failed < len(nodes) {
		var slow <-chan time.Time // nil once every node has been dialed
		if started < len(nodes) {
			index := started
			c.goroutines.Go(func() { dial(index) })

			errs[index] = errSlowNode // until its result arrives
			slow = time.After(nextNodeAfter)
			started++
		}

		select {
		case <-slow:

		case r := <-results:
			if r.err != nil {
				errs[r.index] = nodes[r.index].redactError(r.err)
				failed++
				continue
			}

			for i, n := range nodes[:r.index] {
				logNodeSkipped.Log(c.logger, watermill.LogFields{"broker": n.String(), "reason": errs[i].Error()})
			}

			// Rotate the list, so that the next round tries this node last.
			c.nodes = slices.Concat(nodes[r.index+1:], nodes[:r.index+1])
			return r.conn, r.socket, nil
		}
	}

	return nil, nil, allNodesError(nodes, errs)
}

// allNodesError returns an [ErrConnection] that names each node with its error.
func allNodesError(nodes []node, errs []error) error {
	err := fmt.Errorf("%w at %s: %w", ErrConnection, nodes[0], errs[0])
	for i := 1; i < len(nodes); i++ {
		err = fmt.Errorf("%w; at %s: %w", err, nodes[i], errs[i])
	}
	return err
}

// dialNode opens a connection to one node, with the credentials l, or with those of the node's URL if l is nil.
// Canceling ctx interrupts the TLS and AMQP handshakes by closing the network connection.
func (c *connection) dialNode(ctx context.Context, n node, l *login) (*amqp.Connection, *socket, error) {
	cfg := c.driverConfig()
	customDial := cfg.Dial
	if timeout := c.dialTimeout(n, customDial != nil); timeout > 0 {
		cause := fmt.Errorf("no response within %s: %w", timeout, os.ErrDeadlineExceeded)

		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, cause)
		defer cancel()
	}

	// The driver calls cfg.Dial and then performs the handshakes, which take no context. The function below therefore
	// wraps the network connection in a socket, and arranges to close it when ctx is canceled. stop cancels that
	// arrangement, and returns false if it is too late. The initial stop serves a dial that fails before it has a
	// network connection.
	var sock *socket
	stop := func() bool { return true }
	cfg.Dial = func(network, address string) (conn net.Conn, err error) {
		if customDial != nil {
			conn, err = dialInterruptibly(ctx, customDial, network, address)
		} else {
			conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
		}
		if err != nil {
			return nil, err
		}

		sock = &socket{Conn: conn, writeTimeout: c.writeTimeout, brokerURL: n.String(), login: l}
		stop = context.AfterFunc(ctx, func() { _ = sock.Close() })
		return sock, nil
	}

	conn, err := amqp.DialConfig(l.urlFor(n), cfg)
	interrupted := !stop()
	if interrupted {
		err = context.Cause(ctx) // the driver would report the closed socket as a wrong password
	}
	if err != nil && sock != nil {
		_ = sock.Close() // the driver leaves it open after some errors
	}

	return conn, sock, err
}

// dialTimeout returns the timeout for connecting to n, including the handshakes. 0 means no limit.
//
// The URL parameter connection_timeout, in milliseconds, replaces the default. The default is nodeTimeout if there
// are other nodes to try, and otherwise the write timeout.
func (c *connection) dialTimeout(n node, hasCustomDial bool) time.Duration {
	switch {
	case hasCustomDial && !c.hasSeveralNodes:
		return 0 // the application's Dial function may try several nodes itself
	case n.uri.ConnectionTimeout > 0:
		return time.Duration(n.uri.ConnectionTimeout) * time.Millisecond
	case c.hasSeveralNodes:
		return nodeTimeout
	}

	return c.writeTimeout
}

// driverConfig returns the driver's configuration for one dial. The TLS configuration and the
// properties are copied, because the driver modifies them. In particular, it sets an empty
// ServerName to the host that it dials.
func (c *connection) driverConfig() (cfg amqp.Config) {
	if c.cfg.AmqpConfig != nil {
		cfg = *c.cfg.AmqpConfig
	}
	if cfg.TLSClientConfig == nil {
		cfg.TLSClientConfig = c.cfg.TLSConfig
	}

	cfg.TLSClientConfig = cfg.TLSClientConfig.Clone()
	cfg.Properties = maps.Clone(cfg.Properties)
	return cfg
}

// dialInterruptibly calls an application's Dial function, which takes no context, and returns early
// if ctx is canceled.
func dialInterruptibly(
	ctx context.Context,
	dial func(network, address string) (net.Conn, error),
	network, address string,
) (net.Conn, error) {
	var conn net.Conn
	var err error
	returned := make(chan struct{})
	go func() {
		defer close(returned)
		conn, err = dial(network, address)
	}()

	select {
	case <-returned:
		return conn, err
	case <-ctx.Done():
	}

	// Dial is still running. Close the connection that it may yet return.
	go func() {
		<-returned
		if err == nil {
			_ = conn.Close()
		}
	}()

	return nil, context.Cause(ctx)
}
