package rabbitmq

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	"github.com/cenkalti/backoff/v5"
	amqp "github.com/rabbitmq/amqp091-go"
)

// redialAfter is how long a failure to connect answers for everybody, so that many callers at once
// do not each knock at a broker that is away. Connection.Reconnect of the configuration wins over it, up to
// slowestRedial: until the next try every message fails that is to be published.
const (
	redialAfter   = 100 * time.Millisecond
	slowestRedial = time.Second
)

// connection is one connection to the broker, opened when it is first needed and again when it was lost.
type connection struct {
	cfg    wmamqp.ConnectionConfig
	logger watermill.LoggerAdapter
	// writeTimeout bounds a write: a broker that blocks its publishers does not read, and the
	// driver's writes heed no context.
	writeTimeout time.Duration
	dialing      context.Context // ends when nobody waits for a connection any more
	stopDialing  context.CancelFunc

	mu              sync.Mutex
	conn            *amqp.Connection
	wire            *wire // under conn
	attempt         *attempt
	pauses          backoff.BackOff // between tries; used by one at a time
	closed          bool
	watchers        sync.WaitGroup
	watched         chan struct{} // closed when it is known why conn was lost
	lostOverMessage atomic.Int64  // how many connections were lost over a message that the driver cannot read

	blocked atomic.Bool
}

// attempt is one try to connect, which several callers may wait for.
type attempt struct {
	done chan struct{}
	conn *amqp.Connection
	err  error
	next time.Time // when the next try may follow a failure
}

func newConnection(cfg wmamqp.ConnectionConfig, writeTimeout time.Duration, logger watermill.LoggerAdapter) *connection {
	c := &connection{cfg: cfg, writeTimeout: writeTimeout, logger: logger, pauses: backoff.NewConstantBackOff(redialAfter)}
	if r := cfg.Reconnect; r != nil {
		c.pauses = pausesOf(wmamqp.ReconnectConfig{
			BackoffInitialInterval:     min(max(r.BackoffInitialInterval, redialAfter), slowestRedial),
			BackoffMaxInterval:         slowestRedial,
			BackoffMultiplier:          max(r.BackoffMultiplier, 1),
			BackoffRandomizationFactor: r.BackoffRandomizationFactor,
		})
	}
	c.dialing, c.stopDialing = context.WithCancel(context.Background())
	return c
}

// channel opens a channel, on a new connection if there is none. It does not try twice.
func (c *connection) channel(ctx context.Context) (*amqp.Channel, error) {
	conn, err := c.open(ctx)
	if err != nil {
		return nil, err
	}
	defer c.bound()()
	channel, err := conn.Channel()
	if err != nil {
		return nil, fmt.Errorf("%w: open a channel: %w", ErrConnection, err)
	}
	return channel, nil
}

// whyClosed gives the reason for which a channel was closed, once, from what its NotifyClose yields.
func whyClosed(closing <-chan *amqp.Error) error {
	select {
	case said := <-closing:
		if said != nil {
			return said
		}
	default:
	}
	return amqp.ErrClosed
}

// open gives the connection, or waits for the one try to open it.
func (c *connection) open(ctx context.Context) (*amqp.Connection, error) {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, ErrClosed
	}
	if c.conn != nil && !c.conn.IsClosed() {
		defer c.mu.Unlock()
		return c.conn, nil
	}
	a := c.attempt
	if a == nil || a.over() {
		a = &attempt{done: make(chan struct{})}
		c.attempt = a
		c.watchers.Go(func() { c.dial(a) })
	}
	c.mu.Unlock()
	select {
	case <-a.done:
		return a.conn, a.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", ErrConnection, ctx.Err())
	}
}

// over reports whether a try has ended and no longer answers.
func (a *attempt) over() bool {
	select {
	case <-a.done:
		return a.err == nil || time.Now().After(a.next)
	default:
		return false
	}
}

// dial connects and hands the result to everybody who waits.
func (c *connection) dial(a *attempt) {
	defer close(a.done)
	var w *wire
	cfg, greeted := c.config(&w)
	conn, err := amqp.DialConfig(c.cfg.AmqpURI, cfg)
	greeted()
	if err != nil {
		a.next = time.Now().Add(c.pauses.NextBackOff())
		a.err = fmt.Errorf("%w at %s: %w", ErrConnection, redacted(c.cfg.AmqpURI), err)
		return
	}
	c.pauses.Reset()
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		_ = c.disconnect(conn, w)
		a.err = ErrClosed
		return
	}
	c.conn, c.wire, a.conn = conn, w, conn
	c.blocked.Store(false)
	// Both channels are registered before anybody uses the connection.
	blockings, closing := conn.NotifyBlocked(make(chan amqp.Blocking, 1)), conn.NotifyClose(make(chan *amqp.Error, 1))
	watched := make(chan struct{})
	c.watched = watched
	c.watchers.Go(func() {
		defer close(watched)
		c.watch(blockings, closing)
	})
	c.mu.Unlock()
	c.logger.Info("Connected to RabbitMQ", watermill.LogFields{"broker": redacted(c.cfg.AmqpURI)})
}

// bound gives the broker writeTimeout to answer what heeds no context: opening a channel, declaring.
// One that is frozen loses its connection, long before heartbeats tell. The function that it returns
// ends the bound.
func (c *connection) bound() (end func()) {
	w := c.current()
	if w == nil {
		return func() {}
	}
	return c.cutAfter(w, c.writeTimeout)
}

// current gives the wire under the connection, or under the last one.
func (c *connection) current() *wire {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wire
}

// cutAfter cuts the wire when the broker has not answered in time. A deadline would not do: each heartbeat of the broker
// puts the driver's off, and one that hears nothing may go on to send them.
func (c *connection) cutAfter(w *wire, d time.Duration) (stop func()) {
	timer := time.AfterFunc(d, func() {
		c.logger.Info("WARNING: RabbitMQ has not answered in time, so its connection is cut", watermill.LogFields{
			"waited": d.String(), "broker": redacted(c.cfg.AmqpURI),
		})
		_ = w.Close()
	})
	return func() { timer.Stop() }
}

// grace is what Close may take beyond its time-out.
const grace = 500 * time.Millisecond

// closeWithin cuts whatever wire there is once a Close has taken so long, and lets nobody connect any more. The function
// that it returns ends the bound.
func (c *connection) closeWithin(d time.Duration) (end func()) {
	timer := time.AfterFunc(d+grace, func() {
		c.stopDialing()
		if w := c.current(); w != nil {
			c.logger.Info("WARNING: RabbitMQ has not answered in the time that closing may take, so its connection is cut", watermill.LogFields{
				"waited": d.String(), "broker": redacted(c.cfg.AmqpURI),
			})
			_ = w.Close()
		}
	})
	return func() { timer.Stop() }
}

// disconnectTimeout is how long the broker may take to answer the end of a connection: nothing is in flight any more.
const disconnectTimeout = 2 * time.Second

// disconnect ends a connection in good order, if the broker answers in time. One that blocks its publishers reads nothing.
func (c *connection) disconnect(conn *amqp.Connection, w *wire) error {
	if c.blocked.Load() {
		_ = w.Close()
	}
	defer c.cutAfter(w, min(disconnectTimeout, c.writeTimeout))()
	return conn.Close()
}

// lost reports whether the last connection is.
func (c *connection) lost() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.conn != nil && c.conn.IsClosed()
}

// frame is the longest frame that the broker has agreed to, in bytes; 0 is any.
func (c *connection) frame() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		return 0
	}
	return c.conn.Config.FrameSize
}

// watch follows a connection to its end.
func (c *connection) watch(blockings <-chan amqp.Blocking, closing <-chan *amqp.Error) {
	for b := range blockings {
		c.blocked.Store(b.Active)
		if b.Active {
			c.logger.Error("RabbitMQ has blocked its publishers; publishing goes on by itself when its alarm is over", errors.New(b.Reason),
				watermill.LogFields{"reason": b.Reason})
		} else {
			c.logger.Info("RabbitMQ takes publications again", nil)
		}
	}
	c.blocked.Store(false)
	if err, lost := <-closing; lost {
		if undecodable(err) {
			c.lostOverMessage.Add(1)
		}
		c.mu.Lock()
		closed := c.closed
		c.mu.Unlock()
		if closed { // one that does not answer is cut
			return
		}
		c.logger.Error("The connection to RabbitMQ is lost; it is opened again when it is needed", err,
			watermill.LogFields{"broker": redacted(c.cfg.AmqpURI)})
	}
}

// config is the driver's, with a bound on every write. Until greeted is called stopDialing ends the
// connection: the driver waits on for a broker that takes a connection and says nothing.
func (c *connection) config(under **wire) (cfg amqp.Config, greeted func()) {
	if c.cfg.AmqpConfig != nil {
		cfg = *c.cfg.AmqpConfig
	}
	if cfg.TLSClientConfig == nil {
		cfg.TLSClientConfig = c.cfg.TLSConfig
	}
	cfg.TLSClientConfig = cfg.TLSClientConfig.Clone() // the driver writes into both, and others may use them
	cfg.Properties = maps.Clone(cfg.Properties)
	dial := c.dialTCP
	if cfg.Dial != nil {
		dial = c.interruptible(cfg.Dial)
	}
	stop := func() bool { return true }
	cfg.Dial = func(network, address string) (net.Conn, error) {
		conn, err := dial(network, address)
		if err != nil {
			return nil, err
		}
		stop = context.AfterFunc(c.dialing, func() { _ = conn.Close() })
		*under = &wire{Conn: conn, timeout: c.writeTimeout}
		return *under, nil
	}
	return cfg, func() { stop() }
}

// interruptible makes an application's own Dial return at stopDialing, of which it knows nothing.
func (c *connection) interruptible(dial func(network, address string) (net.Conn, error)) func(network, address string) (net.Conn, error) {
	return func(network, address string) (net.Conn, error) {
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
		case <-c.dialing.Done():
		}
		go func() {
			if <-returned; err == nil {
				_ = conn.Close()
			}
		}()
		return nil, c.dialing.Err()
	}
}

// dialTCP dials as the driver does by itself, until stopDialing.
func (c *connection) dialTCP(network, address string) (net.Conn, error) {
	timeout := c.writeTimeout
	if u, err := amqp.ParseURI(c.cfg.AmqpURI); err == nil && u.ConnectionTimeout > 0 {
		timeout = time.Duration(u.ConnectionTimeout) * time.Millisecond
	}
	conn, err := (&net.Dialer{Timeout: timeout}).DialContext(c.dialing, network, address)
	if err != nil {
		return nil, err
	}
	return conn, conn.SetDeadline(time.Now().Add(timeout)) // of the greeting; the driver clears it
}

// close ends the connection. It is idempotent, and waits for what watches it.
func (c *connection) close() {
	c.mu.Lock()
	c.closed = true
	conn, w := c.conn, c.wire
	c.conn = nil
	c.mu.Unlock()
	c.stopDialing()
	if conn != nil {
		if err := c.disconnect(conn, w); err != nil { // everything was confirmed, or is unknown anyway
			c.logger.Debug("The connection to RabbitMQ was not closed in good order", watermill.LogFields{"reason": err.Error()})
		}
	}
	c.watchers.Wait()
}
