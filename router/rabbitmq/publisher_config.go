package rabbitmq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
)

// PublisherConfig configures a publisher.
type PublisherConfig struct {
	// Config is the watermill-amqp configuration: connection, exchange, routing key, marshaler and
	// topology.
	//
	// The publisher always uses publisher confirms on a single channel. Publish.ConfirmDelivery,
	// Publish.Mandatory and Publish.ChannelPoolSize have no effect. Publish.Transactional and
	// Publish.Immediate must not be set.
	//
	// Connection.AmqpURI can list several nodes of a cluster; see the package documentation.
	wmamqp.Config

	// Credentials returns the user name and password for a new connection. It must be safe for
	// concurrent use, and should return the same token until it is about to expire. Its errors are
	// logged, so they must not contain secrets.
	//
	// By default, the credentials in Connection.AmqpURI are used. See
	// docs/rabbitmq-connections.md#rotating-credentials.
	Credentials func(ctx context.Context) (username, password string, err error)
	// AllowUnroutable treats a message as published even if no queue is bound for it. The broker
	// discards such a message. This suits a fanout exchange that may have no subscribers yet. By
	// default an unroutable message fails with [ErrUnroutable].
	//
	// It is implied if Exchange.Type is x-delayed-message.
	AllowUnroutable bool
	// ConfirmTimeout is how long the broker may take to confirm a message. It is also the timeout
	// for each network write. Defaults to 30 seconds.
	ConfirmTimeout time.Duration
	// MaxInFlight is the maximum number of unconfirmed messages, from 1 to 65,535. Further messages
	// wait until a slot is free. Defaults to 1,000.
	MaxInFlight int
}

const (
	defaultConfirmTimeout = 30 * time.Second
	defaultMaxInFlight    = 1000
)

// setDefaults fills in the unset fields. It also replaces c.Marshaler with the marshaler that [chooseMarshaler]
// selects.
func (c *PublisherConfig) setDefaults() {
	c.Marshaler = chooseMarshaler(c.Config)
	c.ConfirmTimeout = cmp.Or(c.ConfirmTimeout, defaultConfirmTimeout)
	c.MaxInFlight = cmp.Or(c.MaxInFlight, defaultMaxInFlight)

	if c.TopologyBuilder == nil {
		c.TopologyBuilder = &wmamqp.DefaultTopologyBuilder{}
	}
}

// validate returns all errors in the configuration. It must run after setDefaults, because it rejects the zero values
// that stand for a default.
func (c PublisherConfig) validate() error {
	errs := append(validateCommon(c.Config), validateCredentials(c.Connection, c.Credentials)...)
	addError := func(format string, args ...any) {
		errs = append(errs, fmt.Errorf("rabbitmq: "+format, args...))
	}

	if c.Publish.GenerateRoutingKey == nil {
		addError("Publish.GenerateRoutingKey is nil; set it to a function that returns a topic's routing key")
	}
	if c.Publish.Transactional {
		addError("Publish.Transactional is not supported, because AMQP cannot combine transactions with publisher confirms; set it to false")
	}
	if c.Publish.Immediate {
		addError("Publish.Immediate is not supported by RabbitMQ; set it to false")
	}
	if c.ConfirmTimeout < time.Millisecond {
		addError("ConfirmTimeout must be at least 1ms, got %s; use 0 for the default", c.ConfirmTimeout)
	}

	if c.MaxInFlight < 1 || c.MaxInFlight > 65535 {
		addError("MaxInFlight must be between 1 and 65535, got %d; use 0 for the default", c.MaxInFlight)
	}

	return errors.Join(errs...)
}
