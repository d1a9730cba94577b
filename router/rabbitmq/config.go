package rabbitmq

import (
	"errors"

	wmamqp "github.com/ThreeDotsLabs/watermill-amqp/v2/pkg/amqp"
	amqp "github.com/rabbitmq/amqp091-go"
)

// validateCommon returns the errors in the settings that the publisher and the subscriber have in common.
func validateCommon(c wmamqp.Config) (errs []error) {
	addError := func(text string) {
		errs = append(errs, errors.New("rabbitmq: "+text))
	}

	driver := amqp.Config{}
	if c.Connection.AmqpConfig != nil {
		driver = *c.Connection.AmqpConfig
	}

	nodes, err := parseNodes(c.Connection)
	if err != nil {
		errs = append(errs, err)
	}

	// With a custom Dial, the scheme does not show whether the connection is encrypted.
	unencrypted := err == nil && nodes[0].uri.Scheme == "amqp" && driver.Dial == nil
	hasTLSConfig := c.Connection.TLSConfig != nil || driver.TLSClientConfig != nil
	if unencrypted && hasTLSConfig {
		addError("Connection has a TLS configuration, but AmqpURI starts with amqp://, which sends the password and all messages unencrypted; use amqps://, or remove the TLS configuration")
	}

	if c.Connection.TLSConfig != nil && driver.TLSClientConfig != nil {
		addError("Connection.TLSConfig and Connection.AmqpConfig.TLSClientConfig are both set; set only one of them")
	}
	if driver.ChannelMax == 1 {
		addError("Connection.AmqpConfig.ChannelMax must be at least 2, got 1: declaring exchanges and queues needs a separate channel; use 0 for the broker's limit")
	}
	if driver.Recovery != nil {
		addError("Connection.AmqpConfig.Recovery is not supported, because this package already reconnects automatically; set it to nil")
	}
	if c.Exchange.GenerateName == nil {
		addError("Exchange.GenerateName is nil; set it to a function that returns a topic's exchange name (return \"\" for the default exchange)")
	}

	return errs
}
