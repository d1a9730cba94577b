package rabbitmq

import (
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// declareExchange declares the batch's exchange, and records that in p.declaredExchanges so that later batches skip the
// step. It uses a separate channel, because the broker closes the channel if the declaration fails. Its errors are
// classified for the outbox forwarder.
//
// The caller holds p.channelSetupLock, and has opened the publishing channel, which creates p.declaredExchanges.
func (p *Publisher) declareExchange(b *batch) error {
	p.mu.Lock()
	cached := p.unsupportedExchanges[b.exchange]
	p.mu.Unlock()

	// The broker has recently rejected this exchange's type. Another attempt would make it close the connection
	// again, and fail the messages for all other exchanges. Without a cached error, until is the zero time.
	if time.Now().Before(cached.until) {
		return cached.err
	}

	channel, err := p.connection.openChannel(b.ctx)
	if err != nil {
		return outboxstore.Unavailable(err)
	}

	// The driver's calls take no context, so this timeout closes the connection if the broker does not respond. The
	// deferred calls run in reverse order, so the timeout also covers channel.Close.
	stopTimeout := p.connection.startCallTimeout()
	defer stopTimeout()
	defer func() { _ = channel.Close() }()

	if err := p.cfg.TopologyBuilder.ExchangeDeclare(channel, b.exchange, p.cfg.Config); err != nil {
		return p.handleDeclareError(b.exchange, err)
	}

	p.mu.Lock()
	p.declaredExchanges[b.exchange] = true
	p.mu.Unlock()

	return nil
}

// handleDeclareError classifies a failed declaration for the outbox forwarder. It also reconnects if
// the credentials have expired, and caches the error if the exchange's type is unsupported.
func (p *Publisher) handleDeclareError(exchange string, err error) error {
	// The broker can deny access on an open connection whose token has expired. If Credentials now returns other
	// values, closeIfCredentialsChanged closes the connection, so that the next publish logs in with them. This batch
	// fails either way.
	_, renewalErr := p.connection.closeIfCredentialsChanged(p.connection.currentSocket(), err)
	err = errors.Join(err, renewalErr)

	name := inbox.Clean(exchange, maxShortString)

	// Unless the broker has rejected the declaration itself, the failure is an outage.
	if !isChannelException(err) && !isUnsupportedType(err) {
		return outboxstore.Unavailable(fmt.Errorf("%w: declare exchange %q: %w", ErrConnection, name, err))
	}

	// The broker has rejected the exchange, so every message for it would fail. Busy tells the forwarder that the
	// destination is the problem, and keeps the failure from counting as a rejection of the message.
	busy := outboxstore.Busy(fmt.Errorf("%w: exchange %q cannot be declared: %w; fix the configuration or the user's permissions, or use ExistingTopology",
		ErrRefused, name, err))

	if isUnsupportedType(err) {
		p.mu.Lock()
		p.unsupportedExchanges[exchange] = unsupportedExchange{err: busy, until: time.Now().Add(unsupportedRetryDelay)}
		p.mu.Unlock()
	}

	return busy
}

// unsupportedExchange is the cached error for an exchange whose type the broker does not support. Each attempt
// to declare such an exchange makes the broker close the shared connection, so the declaration is
// retried only after unsupportedRetryDelay.
type unsupportedExchange struct {
	err   error
	until time.Time
}

const unsupportedRetryDelay = 30 * time.Second

// isUnsupportedType reports whether err means that the broker does not support an exchange type, usually
// because a plugin is missing. The broker closes the connection in that case, which would otherwise
// look like an outage.
func isUnsupportedType(err error) bool {
	var amqpErr *amqp.Error
	return errors.As(err, &amqpErr) && amqpErr.Server && amqpErr.Code == amqp.CommandInvalid
}
