package rabbitmq

import (
	"context"
	"slices"
	"sync"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"golang.org/x/sync/semaphore"

	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// A publish call divides its messages into batches (publisher_batch.go). It sends them on one channel that all
// calls share, and waits for the broker's confirmations (publisher_channel.go). If the broker closes that channel
// without naming the message that caused it, the unconfirmed messages become suspects. Each suspect is later
// published alone, to find the cause (publisher_suspects.go).

// Publisher publishes messages to RabbitMQ and waits for the broker to confirm them. It connects on
// first use and reconnects after the connection is lost.
//
// Publisher is safe for concurrent use. The messages of all callers are in flight together, so
// concurrent calls, or calls with many messages, have much higher throughput than publishing one
// message at a time.
//
// Errors are classified for the outbox forwarder:
//
//   - [outboxstore.ErrRejected]: the message itself cannot be accepted.
//   - [outboxstore.ErrBusy]: the message's destination is temporarily not accepting messages.
//   - [outboxstore.ErrUnavailable]: the broker is unreachable or is not accepting any messages.
//
// This package's error variables identify the specific cause.
//
// The publisher declares each exchange with the TopologyBuilder on first use, and again after its
// channel was closed. It reconnects with the backoff in Connection.Reconnect, limited to about one
// second. Messages are persistent unless the marshaler makes them transient, as that of a
// non-durable watermill-amqp configuration does.
type Publisher struct {
	cfg              PublisherConfig
	logger           watermill.LoggerAdapter
	connection       *connection
	inFlightSlots    *semaphore.Weighted
	suspectLock      sync.RWMutex  // write-locked while one of the suspects is in flight, otherwise read-locked
	channelSetupLock chan struct{} // held by the caller that opens the channel

	mu                   sync.Mutex
	channel              *confirmChannel
	declaredExchanges    map[string]bool                // exchanges declared since the channel was opened
	unsupportedExchanges map[string]unsupportedExchange // exchanges whose type the broker does not support
	suspects             map[returnKey]bool             // messages that may have caused a channel to close
	closed               bool
	activeCalls          sync.WaitGroup // the calls that Close waits for
}

// NewPublisher returns a publisher. It does not connect to the broker. If the configuration is
// invalid, the error lists every problem. If logger is nil,
// only errors and setup warnings are logged, with [log/slog].
func NewPublisher(cfg PublisherConfig, logger watermill.LoggerAdapter) (*Publisher, error) {
	cfg.setDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	if logger == nil {
		logger = logline.Unset{}
	}

	return &Publisher{
		cfg:                  cfg,
		logger:               logger,
		connection:           newConnection(cfg.Connection, cfg.Credentials, cfg.ConfirmTimeout, logger),
		inFlightSlots:        semaphore.NewWeighted(int64(cfg.MaxInFlight)),
		channelSetupLock:     make(chan struct{}, 1),
		suspects:             map[returnKey]bool{},
		unsupportedExchanges: map[string]unsupportedExchange{},
	}, nil
}

// Publish publishes messages to the exchange and routing key that the configuration generates for
// topic. It returns when every message is confirmed or has failed. A message fails if its context
// is canceled before the confirmation.
//
// If a call with several messages fails, the error is a [PublishError].
func (p *Publisher) Publish(topic string, messages ...*message.Message) error {
	errs := p.PublishEach(topic, messages...)
	if len(errs) == 1 {
		return errs[0]
	}

	failed := PublishError{}
	for i, err := range errs {
		if err != nil {
			failed[i] = err
		}
	}

	if len(failed) > 0 {
		return failed
	}

	return nil
}

// PublishEach is like [Publisher.Publish], but returns one error per message. The error of a
// published message is nil.
func (p *Publisher) PublishEach(topic string, messages ...*message.Message) []error {
	if !p.registerCall() {
		return slices.Repeat([]error{outboxstore.Unavailable(ErrClosed)}, len(messages))
	}
	defer p.activeCalls.Done()

	// Each batch writes its messages' results into errs. The batches are sent in the order of the messages, and a batch
	// does not have to be confirmed before the next one is sent.
	errs := make([]error, len(messages))
	var waits sync.WaitGroup
	for next := 0; next < len(messages); {
		b := p.nextBatch(topic, messages[next:], errs[next:])
		unsent := p.sendBatch(b)

		// The messages that sendBatch has left out begin the next batch.
		next += b.inputCount - unsent
		if next < len(messages) {
			waits.Go(b.awaitResults) // the next batch may need the slots that this batch holds
		} else {
			b.awaitResults()
		}
	}

	waits.Wait()
	return errs
}

// sendBatch publishes a batch without waiting for its confirmations. It first opens the channel and declares
// the exchange if necessary. A failure becomes the result of the batch's messages.
//
// It returns the number of messages at the end of the batch that the caller must send in the next
// batch, because a message with the same ID and destination is still in flight.
func (p *Publisher) sendBatch(b *batch) (unsent int) {
	if len(b.publications) == 0 {
		return 0
	}

	n := int64(len(b.publications))
	if err := p.inFlightSlots.Acquire(b.ctx, n); err != nil {
		b.failAll(b.unconfirmedError())
		return 0
	}
	releaseSlots := func() { p.inFlightSlots.Release(n) }

	// A suspect must be the only message in flight. acquireSuspectLock therefore makes a suspect wait for all other
	// batches, and makes other batches wait for a suspect. The batch holds that lock and its slots until b.awaitResults
	// has the results.
	releaseSuspectLock := p.acquireSuspectLock(b)
	b.cleanups = append(b.cleanups, releaseSlots, releaseSuspectLock)

	// A broker that is low on memory or disk space stops reading from publishers. Fail now, instead of waiting for
	// ConfirmTimeout.
	if p.connection.publishersBlocked.Load() {
		b.failAll(outboxstore.Unavailable(ErrBlocked))
		return 0
	}

	channel, err := p.prepareChannel(b)
	if err != nil {
		b.failAll(err)
		return 0
	}

	b.rejectOversized(channel.maxFrameSize)
	if len(b.publications) == 0 {
		return 0
	}

	// Do not set the mandatory flag for a delayed-message exchange. That plugin returns every
	// delayed message as unroutable, although it delivers the message later.
	mandatory := !p.cfg.AllowUnroutable && p.cfg.Exchange.Type != "x-delayed-message"
	return channel.publish(b, mandatory)
}

// prepareChannel returns the channel, after opening it and declaring the batch's exchange if necessary. Only
// one caller at a time does either.
//
// A new channel replaces p.channel and resets p.declaredExchanges. The broker may have closed the previous channel
// because an exchange was missing, so every exchange is declared again.
func (p *Publisher) prepareChannel(b *batch) (*confirmChannel, error) {
	if channel := p.readyChannel(b.exchange); channel != nil {
		return channel, nil
	}

	select {
	// p.channelSetupLock serves as a mutex whose wait can be canceled, because a dial can outlast the batch's context.
	case p.channelSetupLock <- struct{}{}:
		defer func() { <-p.channelSetupLock }()
	case <-b.ctx.Done():
		return nil, b.unconfirmedError()
	}

	// Another caller may have done the work during the wait.
	if channel := p.readyChannel(b.exchange); channel != nil {
		return channel, nil
	}

	p.mu.Lock()
	channel := p.channel
	p.mu.Unlock()

	if channel == nil || channel.IsClosed() {
		var err error
		channel, err = newConfirmChannel(b.ctx, p.connection)
		if err != nil {
			return nil, outboxstore.Unavailable(err)
		}

		p.mu.Lock()
		p.channel = channel
		p.declaredExchanges = map[string]bool{"": true} // the default exchange always exists
		p.mu.Unlock()
	}

	if b.exchange != "" {
		if err := p.declareExchange(b); err != nil {
			return nil, err
		}
	}

	return channel, nil
}

// readyChannel returns the channel if it is open and the exchange is declared. Otherwise it returns nil.
func (p *Publisher) readyChannel(exchange string) *confirmChannel {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.channel == nil || p.channel.IsClosed() || !p.declaredExchanges[exchange] {
		return nil
	}
	return p.channel
}

// Ping connects if necessary, and returns an error if the broker is unreachable or has blocked this
// publisher.
//
// RabbitMQ reports a memory or disk alarm only to connections that have published. Ping therefore
// cannot detect an alarm before the first Publish.
func (p *Publisher) Ping(ctx context.Context) error {
	if _, err := p.connection.ensureOpen(ctx); err != nil {
		return err
	}
	if p.connection.publishersBlocked.Load() {
		return ErrBlocked
	}
	return nil
}

// registerCall registers a call that Close must wait for. It returns false if the publisher is closed.
func (p *Publisher) registerCall() bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.closed {
		return false
	}
	p.activeCalls.Add(1)
	return true
}

// Close waits for the messages in flight and closes the connection. If that takes longer than
// ConfirmTimeout plus half a second, the connection is closed forcibly. Close is safe to call at
// any time and more than once.
func (p *Publisher) Close() error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()

	stopTimeout := p.connection.startCloseTimeout(p.cfg.ConfirmTimeout)
	defer stopTimeout()

	p.activeCalls.Wait()
	p.connection.close()
	return nil
}

// String returns the publisher's name for Watermill's logs and metrics.
func (*Publisher) String() string { return "rabbitmq.Publisher" }
