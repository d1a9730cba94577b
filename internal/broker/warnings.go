package broker

import (
	"slices"
	"strings"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect/unwrap"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
)

// settingWarnings has the log line for each unsafe setting that package introspect can detect.
var settingWarnings = map[introspect.Setting]logline.Warning{
	introspect.AMQPNoConfirms:      logAMQPNoConfirms,
	introspect.AMQPQuorumMarshaler: logAMQPQuorumMarshaler,
	introspect.AMQPRecovery:        logAMQPRecovery,
	introspect.KafkaLeaderAcks:     logKafkaAcks,
	introspect.KafkaNewestOffset:   logKafkaNewestOffset,
	introspect.NATSCore:            logNATSCore,
	introspect.NATSAutoAck:         logNATSAutoAck,
	introspect.NATSReconnectLimit:  logNATSReconnectLimit,
	introspect.RedisNoGroup:        logRedisNoGroup,
}

// suitBroadcasts are the risks of settings that suit a handler which may miss messages. They are known to be a mistake
// only if the handler has an inbox.
var suitBroadcasts = []logline.Risk{logKafkaNewestOffset, logNATSCore, logRedisNoGroup}

// WarningsFor returns the warnings about the subscriber's settings, for a handler with or without an inbox.
func (t *Traits) WarningsFor(hasInbox bool) []logline.Warning {
	var warnings []logline.Warning
	for _, warning := range t.Warnings {
		for _, risk := range suitBroadcasts {
			if warning.Name() == risk.Event {
				warning = risk.OrCaution(hasInbox)
			}
		}
		warnings = append(warnings, warning)
	}

	if t.TransientQueue {
		warnings = append(warnings, LogQueueNotDurable.OrAdvisory(hasInbox))
	}
	return warnings
}

// PublisherWarnings returns a log line for each unsafe setting of publisher, or of a publisher that
// it wraps. publisher may be nil.
func PublisherWarnings(publisher message.Publisher) (warnings []logline.Warning) {
	for _, layer := range unwrap.Layers(publisher) {
		warnings = append(warnings, unsafeSettings(layer)...)
	}
	return warnings
}

// unsafeSettings returns the warnings about one of Watermill's publishers or subscribers.
func unsafeSettings(component any) (warnings []logline.Warning) {
	settings, errs := introspect.UnsafeSettings(component)
	for _, setting := range settings {
		warnings = append(warnings, settingWarnings[setting])
	}

	for _, err := range errs {
		warnings = append(warnings, UnreadableWarning(err, "This setting may be unsafe; compare it with docs/transports.md."))
	}

	return warnings
}

// UnreadableWarning returns the warning about an error from package introspect, with its consequence.
func UnreadableWarning(err error, consequence string) logline.Caution {
	line := logline.Unreadable
	line.Detail = err.Error() + ". " + consequence
	return line
}

// TopologyDiffers reports whether a watermill-amqp publisher uses an exchange and a RabbitMQ subscriber does not, or
// the reverse. The publisher of package rabbitmq needs no such check, because it fails for an unroutable message.
// publisher may be nil. subscribers are one subscriber and its wrappers. An error means that a setting is unreadable.
//
// With different topologies, the published messages may not reach the subscriber's queue, and RabbitMQ can drop them
// without an error.
func TopologyDiffers(publisher message.Publisher, subscribers ...message.Subscriber) (bool, error) {
	publisherLayers := unwrap.Layers(publisher)
	subscriberLayers, _ := unwrapLayers(subscribers) // the second result is a count, not an error

	publisherDepth := slices.IndexFunc(publisherLayers, func(p message.Publisher) bool {
		return introspect.TransportName(p) == "amqp.Publisher"
	})
	subscriberDepth := slices.IndexFunc(subscriberLayers, isRabbitMQ)
	if publisherDepth < 0 || subscriberDepth < 0 {
		return false, nil
	}

	publishesToExchange, err := introspect.AMQPUsesExchange(publisherLayers[publisherDepth])
	if err != nil {
		return false, err
	}

	consumesFromExchange, err := introspect.AMQPUsesExchange(subscriberLayers[subscriberDepth])
	if err != nil {
		return false, err
	}

	return publishesToExchange != consumesFromExchange, nil
}

// isRabbitMQ reports whether s is a subscriber of watermill-amqp or of package rabbitmq.
func isRabbitMQ(s message.Subscriber) bool {
	name := introspect.TransportName(s)
	return name == amqpName || strings.HasPrefix(name, "rabbitmq.")
}
