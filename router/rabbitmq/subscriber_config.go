package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
)

// SubscriberConfig configures a subscriber.
type SubscriberConfig struct {
	// Config is the watermill-amqp configuration: connection, exchange, queue, binding, marshaler
	// and topology.
	//
	// Connection.AmqpURI can list several nodes of a cluster; see the package documentation.
	wmamqp.Config

	// Credentials returns the user name and password for a new connection, as described at
	// [PublisherConfig.Credentials]. By default, the credentials in Connection.AmqpURI are used.
	Credentials func(ctx context.Context) (username, password string, err error)

	// InFlight is the maximum number of messages that one subscription delivers concurrently, from 1
	// to 65,535. The database pool needs up to one connection per message in flight.
	//
	// Defaults to 16, which package router adapts to the batch size. A Consume.Qos.PrefetchCount
	// above 1 replaces that default. See docs/rabbitmq.md#concurrency-prefetch-and-ordering.
	InFlight int
	// CloseTimeout is how long an ending subscription waits for delivered messages to be acked or
	// nacked. Their contexts are canceled before the wait. The broker redelivers any messages that
	// remain after the timeout. Defaults to 5 seconds.
	CloseTimeout time.Duration
	// DeliveryLimit tells the subscriber the delivery limit that a RabbitMQ policy sets for a quorum
	// queue. It does not change the queue. At half of the limit, a router with an inbox moves a
	// message into the inbox, before the broker drops it. A negative value disables this move.
	//
	// Defaults to x-delivery-limit in Queue.Arguments, or else to 20. See
	// docs/rabbitmq.md#delivery-limit.
	DeliveryLimit int
}

const (
	defaultInFlight     = 16
	defaultCloseTimeout = 5 * time.Second
)

// setDefaults fills in the unset fields. It also replaces c.Marshaler with the marshaler that [chooseMarshaler]
// selects.
func (c *SubscriberConfig) setDefaults() {
	c.Marshaler = chooseMarshaler(c.Config)

	if c.InFlight == 0 {
		c.InFlight = defaultInFlight

		// watermill-amqp's ready-made configurations have a prefetch count of 1, so only a higher count shows a
		// choice of the application.
		if c.Consume.Qos.PrefetchCount > 1 {
			c.InFlight = c.Consume.Qos.PrefetchCount
		}
	}

	c.CloseTimeout = cmp.Or(c.CloseTimeout, defaultCloseTimeout)

	if c.TopologyBuilder == nil {
		c.TopologyBuilder = &wmamqp.DefaultTopologyBuilder{}
	}

	if c.Connection.Reconnect == nil {
		c.Connection.Reconnect = &wmamqp.ReconnectConfig{
			BackoffInitialInterval:     100 * time.Millisecond,
			BackoffRandomizationFactor: 0.5,
			BackoffMultiplier:          2,
			BackoffMaxInterval:         10 * time.Second,
		}
	}
}

// validate returns all errors in the configuration. It must run after setDefaults, which sets InFlight and makes
// Connection.Reconnect non-nil.
func (c SubscriberConfig) validate() error {
	errs := append(validateCommon(c.Config), validateCredentials(c.Connection, c.Credentials)...)
	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("rabbitmq: "+format, args...))
	}

	if c.Queue.GenerateName == nil {
		addError("Queue.GenerateName is nil; set it to a function that returns a topic's queue name")
	}
	if c.InFlight < 1 || c.InFlight > maxPrefetch {
		addError("InFlight must be between 1 and 65535, got %d; use 0 for the default", c.InFlight)
	}
	if c.CloseTimeout < 0 {
		addError("CloseTimeout must not be negative, got %s; use 0 for the default", c.CloseTimeout)
	}
	if c.Consume.Qos.PrefetchSize != 0 {
		addError("Consume.Qos.PrefetchSize must be 0, got %d; RabbitMQ does not support a prefetch limit in bytes",
			c.Consume.Qos.PrefetchSize)
	}

	r := c.Connection.Reconnect
	invalidIntervals := r.BackoffInitialInterval <= 0 || r.BackoffMaxInterval < r.BackoffInitialInterval
	if invalidIntervals || r.BackoffMultiplier < 1 {
		addError("Connection.Reconnect needs a positive BackoffInitialInterval (got %s), a BackoffMultiplier of at least 1 (got %g) and a BackoffMaxInterval of at least the initial interval (got %s)",
			r.BackoffInitialInterval, r.BackoffMultiplier, r.BackoffMaxInterval)
	}

	_, hasStreamOffset := c.Consume.Arguments["x-stream-offset"]
	if hasStreamOffset || c.declaresQueueType("stream") {
		addError("Queue.Arguments or Consume.Arguments select a stream, which never redelivers, so a failed message would be lost; use a quorum queue")
	}

	return errors.Join(errs...)
}

// declaresQueueType reports whether Queue.Arguments names this type. A queue that names none can have any type.
func (c SubscriberConfig) declaresQueueType(queueType string) bool {
	return c.Queue.Arguments["x-queue-type"] == queueType
}

// hasSingleActiveConsumer reports whether Queue.Arguments makes the broker deliver to only one consumer at a time.
func (c SubscriberConfig) hasSingleActiveConsumer() bool {
	return c.Queue.Arguments["x-single-active-consumer"] == true
}

// integerArgument converts a queue argument of any built-in integer type to int64. ok is false if the argument is
// missing or has another type. A value above math.MaxInt64 is reduced to that maximum, so that it does not turn
// negative, which would mean no limit.
func integerArgument(argument any) (n int64, ok bool) {
	switch v := argument.(type) {
	case int:
		return int64(v), true
	case int8:
		return int64(v), true
	case int16:
		return int64(v), true
	case int32:
		return int64(v), true
	case int64:
		return v, true
	case uint8:
		return int64(v), true
	case uint16:
		return int64(v), true
	case uint32:
		return int64(v), true
	case uint:
		return integerArgument(uint64(v))
	case uint64:
		return int64(min(v, math.MaxInt64)), true
	}

	return 0, false
}
