package rabbitmq

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// One message can make the broker close a channel or the whole connection, which fails every
// message in flight. Only that message should be rejected. The others must be published again
// without counting as rejections.
//
// The broker's error text usually identifies the message. If it does not, every message that was in
// flight becomes a suspect. A suspect is next published with no other message in flight, so a
// second close identifies the cause.

// handleClose returns the error for a message that was in flight when the channel closed.
//
// If the cause remains unclear, handleClose records the message as a suspect. The first call for a channel can also
// close the connection, to replace expired credentials.
func (c *confirmChannel) handleClose(b *batch, pub *publication) error {
	unconfirmed, cause := c.recordClose()
	wasAlone := unconfirmed == 1

	// If the broker has denied access and Credentials now returns other values, closeIfCredentialsChanged closes the
	// connection, so that the next dial uses them. All messages of the channel share one check, whose result
	// rejectionError reads.
	c.credentialsOnce.Do(func() {
		c.credentialsChanged, c.credentialsErr = b.publisher.connection.closeIfCredentialsChanged(c.socket, cause)
	})

	if isConnectionException(cause) {
		// The broker closed the connection with an error while only this message was unconfirmed.
		// The cause may be the message or an internal broker error, so leave the error unclassified.
		// The outbox forwarder has to determine whether it is a rejection or an outage.
		if wasAlone {
			return fmt.Errorf("%w: the broker closed the connection because of either an internal error or this message of %d bytes to %s: %w",
				ErrConnection, len(pub.publishing.Body), b, cause)
		}

		b.publisher.addSuspect(pub.returnKey)
		return outboxstore.Unavailable(fmt.Errorf("%w: %w", ErrConnection, cause))
	}

	// No message is the cause: the network has failed, for example, or the broker is shutting down.
	if !isChannelException(cause) {
		return outboxstore.Unavailable(fmt.Errorf("%w: %w", ErrConnection, cause))
	}

	// The broker has rejected one of the messages in flight.
	if reasonMatches(cause.Error(), pub) || wasAlone {
		return c.rejectionError(b, pub, cause)
	}

	// If the broker's text identifies other messages, this one is not the cause and need not be published alone.
	if !reasonIdentifiesMessages(cause.Error()) {
		b.publisher.addSuspect(pub.returnKey)
	}

	return outboxstore.Unavailable(fmt.Errorf("%w: the broker closed the channel because of an unconfirmed message, not necessarily this one: %w",
		ErrConnection, cause))
}

// rejectionError returns the error for the message that made the broker close the channel. It is
// classified as a rejection unless expired credentials could be the cause.
func (c *confirmChannel) rejectionError(b *batch, pub *publication, cause error) error {
	err := fmt.Errorf("%w: message of %d bytes to %s: %w", ErrRefused, len(pub.publishing.Body), b, cause)

	// The Credentials function has returned new credentials, or has failed. The denial may then be due to expired
	// credentials instead of the message, so it must not count as a rejection.
	if c.credentialsChanged || c.credentialsErr != nil {
		return outboxstore.Busy(errors.Join(err, c.credentialsErr))
	}

	// The broker has denied access, and Credentials still returns the same values. Either the user lacks the
	// permission, or the token has expired and has not been replaced yet. The two cases look the same here.
	if b.publisher.connection.credentialsMayHaveExpired(cause) {
		return err // unclassified, so that the forwarder retries the message for hours
	}

	return outboxstore.Rejected(err)
}

// These patterns match the broker's reasons for closing a channel. A reason names the routing key
// and the exchange, only the exchange, or the message size and its limit.
var (
	topicReason    = regexp.MustCompile(`topic '([^']*)' in exchange '([^']*)' in vhost`)
	exchangeReason = regexp.MustCompile(`exchange '([^']*)' in vhost`)
	sizeReason     = regexp.MustCompile(`message size (\d+) is larger than (?:configured )?max(?:imum)? size (\d+)`)
)

// reasonIdentifiesMessages reports whether the broker's error text names an exchange or a size limit. reasonMatches can
// then tell for each message whether it is affected. exchangeReason also matches every text that topicReason matches.
func reasonIdentifiesMessages(reason string) bool {
	return exchangeReason.MatchString(reason) || sizeReason.MatchString(reason)
}

// reasonMatches reports whether the broker's error text refers to pub.
func reasonMatches(reason string, pub *publication) bool {
	exchange := cmp.Or(pub.exchange, "amq.default") // the broker's name for the default exchange

	// Try the most specific pattern first, because exchangeReason matches the same text but ignores the routing key.
	if match := topicReason.FindStringSubmatch(reason); match != nil {
		return match[1] == pub.routingKey && match[2] == exchange
	}

	if match := exchangeReason.FindStringSubmatch(reason); match != nil {
		return match[1] == exchange
	}

	if match := sizeReason.FindStringSubmatch(reason); match != nil {
		limit, err := strconv.Atoi(match[2])
		if err != nil {
			return false
		}
		return len(pub.publishing.Body) > limit
	}

	return false
}

// addSuspect records a message that may have caused the broker to close the channel.
func (p *Publisher) addSuspect(k returnKey) {
	p.mu.Lock()
	defer p.mu.Unlock()

	// Suspects that are never published again would otherwise accumulate. Forgetting one is safe: if it closes the
	// channel again, it becomes a suspect again.
	maxSuspects := 10 * p.cfg.MaxInFlight
	if len(p.suspects) >= maxSuspects {
		clear(p.suspects)
	}

	p.suspects[k] = true
}

// isSuspect reports whether the message may have caused an earlier channel or connection close.
func (p *Publisher) isSuspect(k returnKey) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	return p.suspects[k]
}

// takeSuspect removes the message from p.suspects, and reports whether it was there. If so, the caller must publish
// it with no other message in flight.
func (p *Publisher) takeSuspect(k returnKey) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	wasSuspect := p.suspects[k]
	delete(p.suspects, k)
	return wasSuspect
}

// acquireSuspectLock waits until a batch may be published. Batches normally run concurrently. A message that may
// have caused an earlier channel close is published with no other message in flight, so that
// another close can be attributed to it. Call end when the broker has responded.
func (p *Publisher) acquireSuspectLock(b *batch) (end func()) {
	if b.isSuspect {
		p.suspectLock.Lock()
		return p.suspectLock.Unlock
	}
	p.suspectLock.RLock()
	return p.suspectLock.RUnlock
}

// isChannelException reports whether err is a channel exception: the broker rejected an operation, and the
// connection remains open.
func isChannelException(err error) bool {
	var amqpErr *amqp.Error
	if !errors.As(err, &amqpErr) || !amqpErr.Server {
		return false
	}

	switch amqpErr.Code {
	case amqp.ContentTooLarge, amqp.AccessRefused, amqp.NotFound, amqp.ResourceLocked, amqp.PreconditionFailed:
		return true
	}

	return false
}

// isConnectionException reports whether the broker closed the connection because of an error, such as a header that
// it cannot parse. A shutdown, a close by an operator and an unsupported exchange type do not
// count.
func isConnectionException(err error) bool {
	var amqpErr *amqp.Error
	if !errors.As(err, &amqpErr) || !amqpErr.Server {
		return false
	}
	return !isChannelException(err) && !isUnsupportedType(err) && amqpErr.Code != amqp.ConnectionForced
}
