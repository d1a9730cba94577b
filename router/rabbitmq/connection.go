package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/cenkalti/backoff/v5"
	amqp "github.com/rabbitmq/amqp091-go"
)

// This file manages the AMQP connection of a publisher or subscriber. "The driver" is amqp091-go. Most of its calls
// take no context, so the only way to interrupt one is to close the TCP connection underneath, which is called the
// socket (connection_socket.go). The timeouts in this file all work that way.

// minRedialDelay is the delay after a failed dial. Callers get that dial's error until the delay ends,
// so that they do not each dial an unavailable broker.
//
// With Connection.Reconnect, the delay can grow up to about maxRedialDelay. That limit is low,
// because publishing fails throughout the delay.
const (
	minRedialDelay = 100 * time.Millisecond
	maxRedialDelay = time.Second
)

// connection is a connection to the broker. It is opened on first use and reopened after it is
// lost.
type connection struct {
	cfg             wmamqp.ConnectionConfig
	credentials     credentialsFunc
	nodes           []node // in the order in which the next dial tries them; only one dial runs at a time
	hasSeveralNodes bool
	logger          watermill.LoggerAdapter
	// writeTimeout limits each write. A broker that blocks publishers stops reading, and the
	// driver's writes cannot be canceled with a context.
	writeTimeout time.Duration
	dialCtx      context.Context // canceled by stopDialing during Close
	stopDialing  context.CancelFunc

	mu                sync.Mutex
	conn              *amqp.Connection
	socket            *socket
	latestDial        *dialAttempt
	redialBackOff     backoff.BackOff // backoff between dials; only one dial runs at a time
	closed            bool
	goroutines        sync.WaitGroup // close waits for them
	watcherDone       chan struct{}  // closed when watchNotifications has finished with conn, and has counted its loss
	undecodableLosses atomic.Int64   // connections lost to an undecodable message; see subscriber_isolate.go

	publishersBlocked atomic.Bool // the broker has blocked publishers, because it is low on memory or disk space
}

// dialAttempt is a single dial, which tries each node once. Several callers can wait for its result.
type dialAttempt struct {
	done    chan struct{}
	conn    *amqp.Connection
	err     error
	retryAt time.Time // after a failure, the earliest time for the next dial
}

// newConnection returns a connection that has not dialed yet. If credentials is nil, it logs in as cfg specifies.
func newConnection(
	cfg wmamqp.ConnectionConfig,
	credentials credentialsFunc,
	writeTimeout time.Duration,
	logger watermill.LoggerAdapter,
) *connection {
	nodes, _ := parseNodes(cfg) // the validation of the publisher's or subscriber's config has checked the addresses
	c := &connection{
		cfg:             cfg,
		credentials:     credentials,
		nodes:           nodes,
		hasSeveralNodes: len(nodes) > 1,
		writeTimeout:    writeTimeout,
		logger:          logger,
		redialBackOff:   backoff.NewConstantBackOff(minRedialDelay),
	}

	// Connection.Reconnect selects an exponential backoff. Its intervals are limited to the range from minRedialDelay
	// to maxRedialDelay, and its multiplier cannot shorten them.
	if r := cfg.Reconnect; r != nil {
		c.redialBackOff = newBackOff(wmamqp.ReconnectConfig{
			BackoffInitialInterval:     min(max(r.BackoffInitialInterval, minRedialDelay), maxRedialDelay),
			BackoffMaxInterval:         maxRedialDelay,
			BackoffMultiplier:          max(r.BackoffMultiplier, 1),
			BackoffRandomizationFactor: r.BackoffRandomizationFactor,
		})
	}

	c.dialCtx, c.stopDialing = context.WithCancel(context.Background())
	return c
}

// openChannel opens a channel, and connects first if necessary. It does not retry.
func (c *connection) openChannel(ctx context.Context) (*amqp.Channel, error) {
	conn, err := c.ensureOpen(ctx)
	if err != nil {
		return nil, err
	}

	stopTimeout := c.startCallTimeout()
	defer stopTimeout()

	channel, err := conn.Channel()
	if err != nil {
		return nil, fmt.Errorf("%w: open a channel: %w", ErrConnection, err)
	}

	return channel, nil
}

// serverVersion returns the version that the broker has announced, or "" if it is unknown.
//
// A subscription that orders by key uses the version to learn how the broker treats a consumer timeout.
func (c *connection) serverVersion() string {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.conn == nil {
		return ""
	}
	version, _ := c.conn.Properties["version"].(string)
	return version
}

// receiveCloseReason returns the reason why an AMQP channel was closed. The argument is the Go channel that was
// registered with that channel's NotifyClose. The call consumes the reason, so later calls return amqp.ErrClosed, as
// does a call after a graceful close.
func receiveCloseReason(closing <-chan *amqp.Error) error {
	select {
	case amqpErr := <-closing:
		if amqpErr != nil {
			return amqpErr
		}
	default:
	}
	return amqp.ErrClosed
}

// ensureOpen returns the connection. If there is none, it waits for a dial that all callers share.
func (c *connection) ensureOpen(ctx context.Context) (*amqp.Connection, error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, ErrClosed
	}

	if c.conn != nil && !c.conn.IsClosed() {
		defer c.mu.Unlock()
		return c.conn, nil
	}

	a := c.latestDial
	if a == nil || a.isExpired() {
		a = &dialAttempt{done: make(chan struct{})}
		c.latestDial = a
		c.goroutines.Go(func() { c.dial(a) })
	}
	c.mu.Unlock()

	select {
	case <-a.done:
		return a.conn, a.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", ErrConnection, ctx.Err())
	}
}

// isExpired reports whether the dial has finished and its result should no longer be reused.
//
// ensureOpen asks only when it has no usable connection, so the connection of a successful dial has been lost by then.
// The error of a failed dial is reused until retryAt.
func (a *dialAttempt) isExpired() bool {
	select {
	case <-a.done:
		return a.err == nil || time.Now().After(a.retryAt)
	default:
		return false
	}
}

// dial connects to the broker, and stores the result in the attempt that the callers of ensureOpen wait for. After a
// success, it makes the new connection the current one, resets the backoff and c.publishersBlocked, and starts
// [connection.watchNotifications]. After a failure, it sets the earliest time of the next dial.
func (c *connection) dial(a *dialAttempt) {
	defer close(a.done)

	conn, sock, err := c.dialNodes()
	if err != nil {
		a.retryAt = time.Now().Add(c.redialBackOff.NextBackOff())
		a.err = err
		return
	}

	c.redialBackOff.Reset()

	c.mu.Lock()
	if c.closed { // close was called during the dial
		c.mu.Unlock()
		_ = c.disconnect(conn, sock) // no caller has used the connection, so a failure loses nothing
		a.err = ErrClosed
		return
	}

	c.conn = conn
	c.socket = sock
	a.conn = conn
	c.publishersBlocked.Store(false)

	// Register both listeners before any caller can use the connection.
	blockings := conn.NotifyBlocked(make(chan amqp.Blocking, 1))
	closing := conn.NotifyClose(make(chan *amqp.Error, 1))
	watcherDone := make(chan struct{})
	c.watcherDone = watcherDone

	c.goroutines.Go(func() {
		defer close(watcherDone)
		c.watchNotifications(sock.brokerURL, blockings, closing)
	})
	c.mu.Unlock()

	logConnected.Log(c.logger, watermill.LogFields{"broker": sock.brokerURL})
}

// startCallTimeout starts a timeout for driver calls that take no context, such as opening a channel or
// declaring an exchange. If end is not called within writeTimeout, the network connection is
// closed. This detects a frozen broker much sooner than heartbeats do.
func (c *connection) startCallTimeout() (end func()) {
	sock := c.currentSocket()
	if sock == nil {
		return func() {}
	}
	return c.closeSocketAfter(sock, c.writeTimeout)
}

// currentSocket returns the network connection that was opened last, or nil before the first.
func (c *connection) currentSocket() *socket {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.socket
}

// closeSocketAfter closes sock after d, unless stop is called first. A read deadline would not work: the
// driver extends the deadline at each heartbeat, and a broker that has stopped reading can still
// send heartbeats.
func (c *connection) closeSocketAfter(sock *socket, d time.Duration) (stop func()) {
	timer := time.AfterFunc(d, func() {
		logTimeout.Log(c.logger, watermill.LogFields{"waited": d.String(), "broker": sock.brokerURL})
		_ = sock.Close()
	})
	return func() { timer.Stop() }
}

// closeGrace is the extra time after Close's timeout before the connection is closed forcibly.
const closeGrace = 500 * time.Millisecond

// startCloseTimeout starts the timeout for Close. If end is not called within d plus closeGrace, dialing is
// stopped and the network connection is closed.
func (c *connection) startCloseTimeout(d time.Duration) (end func()) {
	timer := time.AfterFunc(d+closeGrace, func() {
		c.stopDialing()
		if sock := c.currentSocket(); sock != nil {
			logCloseTimeout.Log(c.logger, watermill.LogFields{"waited": d.String(), "broker": sock.brokerURL})
			_ = sock.Close()
		}
	})

	return func() { timer.Stop() }
}

// disconnectTimeout is how long the broker may take to confirm that the connection is closed. It
// can be short, because no messages are in flight by then.
const disconnectTimeout = 2 * time.Second

// disconnect closes a connection gracefully, or forcibly if the broker does not respond in time. A
// blocked connection is closed forcibly without waiting, because the broker does not read from it.
func (c *connection) disconnect(conn *amqp.Connection, sock *socket) error {
	if c.publishersBlocked.Load() {
		_ = sock.Close()
	}

	stopTimeout := c.closeSocketAfter(sock, min(disconnectTimeout, c.writeTimeout))
	defer stopTimeout()

	return conn.Close()
}

// isLost reports whether the most recent connection was lost and has not been replaced. It is false before the first
// dial and after close.
func (c *connection) isLost() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conn != nil && c.conn.IsClosed()
}

// maxFrameSize returns the maximum frame size negotiated with the broker, in bytes. 0 means no limit.
func (c *connection) maxFrameSize() int {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.conn == nil {
		return 0
	}
	return c.conn.Config.FrameSize
}

// watchNotifications follows one connection until it ends. It sets c.publishersBlocked while the broker blocks
// publishers, so that Publish fails immediately instead of waiting for its timeout. When the connection is lost,
// watchNotifications logs that unless Close caused it. It also counts a loss that an undecodable message has caused,
// from which a starting subscription learns that it needs a dedicated connection.
func (c *connection) watchNotifications(broker string, blockings <-chan amqp.Blocking, closing <-chan *amqp.Error) {
	// The driver closes blockings when the connection ends.
	for b := range blockings {
		c.publishersBlocked.Store(b.Active)

		if b.Active {
			logBlocked.Log(c.logger, errors.New(b.Reason), watermill.LogFields{"reason": b.Reason, "broker": broker})
		} else {
			logUnblocked.Log(c.logger, watermill.LogFields{"broker": broker})
		}
	}
	c.publishersBlocked.Store(false)

	// After a graceful close, the driver sends no error.
	err, lost := <-closing
	if !lost {
		return
	}

	if isUndecodable(err) {
		c.undecodableLosses.Add(1)
	}

	c.mu.Lock()
	closed := c.closed
	c.mu.Unlock()

	if closed { // expected: Close cuts an unresponsive connection
		return
	}

	logConnectionLost.Log(c.logger, err, watermill.LogFields{"broker": broker})
}

// close closes the connection and waits for its goroutines. It is idempotent.
func (c *connection) close() {
	c.mu.Lock()
	c.closed = true
	conn := c.conn
	sock := c.socket
	c.conn = nil
	c.mu.Unlock()

	c.stopDialing()

	if conn != nil {
		// The error is harmless: Publish calls have returned, and unacked messages are redelivered.
		if err := c.disconnect(conn, sock); err != nil {
			logConnectionCloseFailed.Log(c.logger, watermill.LogFields{"reason": err.Error(), "broker": sock.brokerURL})
		}
	}

	c.goroutines.Wait()
}
