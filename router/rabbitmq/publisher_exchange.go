package rabbitmq

import (
	"errors"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// declare declares the batch's exchange. It uses a separate channel, because the broker closes the
// channel if the declaration fails.
func (p *Publisher) declare(b *batch) error {
	p.mu.Lock()
	u := p.unknown[b.exchange]
	p.mu.Unlock()

	if time.Now().Before(u.until) {
		return u.err
	}

	channel, err := p.connection.channel(b.ctx)
	if err != nil {
		return outboxstore.Unavailable(err)
	}
	defer p.connection.bound()()
	defer func() { _ = channel.Close() }()

	if err := p.cfg.TopologyBuilder.ExchangeDeclare(channel, b.exchange, p.cfg.Config); err != nil {
		_, renewalErr := p.connection.renewIfDenied(p.connection.current(), err)
		err = errors.Join(err, renewalErr)
		name := inbox.Clean(b.exchange, maxShort)
		if refusal(err) || unknownType(err) { // every message for this exchange would fail
			busy := outboxstore.Busy(fmt.Errorf("%w: exchange %q cannot be declared: %w; fix the configuration or the user's permissions, or use ExistingTopology", ErrRefused, name, err))
			if unknownType(err) {
				p.mu.Lock()
				p.unknown[b.exchange] = unknown{busy, time.Now().Add(askUnknownAgain)}
				p.mu.Unlock()
			}

			return busy
		}

		return outboxstore.Unavailable(fmt.Errorf("%w: declare exchange %q: %w", ErrConnection, name, err))
	}

	p.mu.Lock()
	p.declared[b.exchange] = true
	p.mu.Unlock()
	return nil
}

// unknown is the cached error for an exchange whose type the broker does not support. Each attempt
// to declare such an exchange makes the broker close the shared connection, so the declaration is
// retried only after askUnknownAgain.
type unknown struct {
	err   error
	until time.Time
}

const askUnknownAgain = 30 * time.Second

// unknownType reports whether err means that the broker does not support an exchange type, usually
// because a plugin is missing. The broker closes the connection in that case, which would otherwise
// look like an outage.
func unknownType(err error) bool {
	var said *amqp.Error
	return errors.As(err, &said) && said.Server && said.Code == amqp.CommandInvalid
}
