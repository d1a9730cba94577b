package rabbitmq

import (
	"context"
	"fmt"

	amqp "github.com/rabbitmq/amqp091-go"
)

// Ping returns an error unless every subscription is consuming its queue or has a paused consumer.
// A subscription resumes by itself after an outage, and Ping then succeeds again. If there are no
// subscriptions, Ping connects if necessary, and returns an error if the broker is unreachable.
//
// The router's readiness check calls Ping.
func (s *Subscriber) Ping(ctx context.Context) error {
	subscribed, err := s.consumersStatus()
	if err != nil {
		return err
	}
	if subscribed {
		return nil
	}

	_, err = s.connection.ensureOpen(ctx)
	return err
}

// pingState holds the channel on which a subscription consumes, or the reason why it has none. Both fields are nil
// while the subscription replaces its channel on purpose, as for a pause.
type pingState struct {
	channel *amqp.Channel
	err     error
}

// consumersStatus returns an error if a subscription is not consuming its queue. It reports whether
// there is any subscription.
func (s *Subscriber) consumersStatus() (subscribed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return false, ErrClosed
	}

	for q, state := range s.consumerStates {
		// The recorded state can be outdated: a consumer that waits for a slow handler does not notice that its channel
		// has closed. state is a copy, so the assignment does not change the record.
		if state.channel != nil && state.channel.IsClosed() {
			state.err = ErrConnection
		}

		isEnding := q.ctx.Err() != nil
		if state.err != nil && !isEnding {
			return true, fmt.Errorf("rabbitmq: topic %q, queue %q is not being consumed: %w", q.topic, q.queue, state.err)
		}
	}

	return len(s.consumerStates) > 0, nil
}

// reportConsuming makes Ping succeed while the channel of c is open.
func (q *subscription) reportConsuming(c *consumer) { q.setPingState(pingState{channel: c.channel}) }

// reportInterrupted makes Ping fail with cause.
func (q *subscription) reportInterrupted(cause error) { q.setPingState(pingState{err: cause}) }

// reportReplacingChannel makes Ping succeed without a channel, because closing one on purpose is not an outage.
func (q *subscription) reportReplacingChannel() { q.setPingState(pingState{}) }

func (q *subscription) setPingState(state pingState) {
	s := q.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	s.consumerStates[q] = state
}

// removePingState removes an ended subscription from those that Ping checks.
func (q *subscription) removePingState() {
	s := q.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.consumerStates, q)
}
