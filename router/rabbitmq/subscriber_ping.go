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
	subscribed, err := s.checkConsumers()
	if err != nil {
		return err
	}
	if subscribed {
		return nil
	}

	_, err = s.connection.open(ctx)
	return err
}

// consumerState holds the channel on which a subscription consumes, or the reason why it has none. Both fields are nil
// while the subscription replaces its channel on purpose, as for a pause.
type consumerState struct {
	channel *amqp.Channel
	err     error
}

// checkConsumers returns an error if a subscription is not consuming its queue. It reports whether
// there is any subscription.
func (s *Subscriber) checkConsumers() (subscribed bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if s.closed {
		return false, ErrClosed
	}

	for q, state := range s.consumers {
		// The recorded state can be outdated: a consumer that waits for a slow handler does not notice that its channel
		// has closed. state is a copy, so the assignment does not change the record.
		if state.channel != nil && state.channel.IsClosed() {
			state.err = ErrConnection
		}
		if state.err != nil && q.ctx.Err() == nil { // a canceled subscription is about to end
			return true, fmt.Errorf("rabbitmq: topic %q, queue %q is not being consumed: %w", q.topic, q.queue, state.err)
		}
	}

	return len(s.consumers) > 0, nil
}

// reportState records for Ping that c is consuming. If c is nil, it records err as the reason. If both
// are nil, the subscription has no channel on purpose, and Ping succeeds.
func (q *subscription) reportState(c *consumer, err error) {
	state := consumerState{err: err}
	if c != nil {
		state = consumerState{channel: c.channel}
	}

	s := q.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	s.consumers[q] = state
}

// removeState removes an ended subscription from those that Ping checks.
func (q *subscription) removeState() {
	s := q.subscriber
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.consumers, q)
}
