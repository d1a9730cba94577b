// Package inboxkey gives a delivered message the key under which the inbox deduplicates it, and acts on a key that the
// store already knows. Every stage that skips duplicates uses it, so that they all report a duplicate or a conflict in
// the same way.
package inboxkey

import (
	"cmp"
	"context"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel/metric"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/logline"
	"github.com/watermill-inbox/watermill-inbox/internal/stage/failure"
)

// Config mirrors middleware.InboxConfig, which documents the fields. Most stages take it, because they must agree
// on a message's key.
type Config struct {
	Consumer       func(*message.Message) string
	MessageID      func(*message.Message) string
	IdempotencyKey func(*message.Message) (tenant, key string)
	Logger         watermill.LoggerAdapter
	MeterProvider  metric.MeterProvider
}

// SetDefaults fills in Consumer and Logger, and makes the logger summarize repeated errors. MessageID stays nil,
// because Functions must know whether the application has set it.
func (c *Config) SetDefaults() {
	if c.Consumer == nil {
		c.Consumer = DefaultConsumer
	}
	c.Logger = logline.Summarizing(cmp.Or[watermill.LoggerAdapter](c.Logger, logline.Unset{}))
}

// Functions returns the functions that identify a message, with the default for MessageID.
func (c Config) Functions() identity.KeyFunctions {
	f := identity.KeyFunctions{
		Consumer:       c.Consumer,
		MessageID:      c.MessageID,
		IdempotencyKey: c.IdempotencyKey,
		Logger:         c.Logger,
	}
	if f.MessageID == nil {
		f.MessageID = identity.DefaultMessageID
		f.OnlyUUID = f.IdempotencyKey == nil // Key then takes the UUID, and calls neither function
	}
	return f
}

// RecordFinal returns the deduplication key of msg, and records it in the delivery. If the run fails, the attempts stage
// stores the message with that key. Call it only after the application's middlewares, which can change the key.
//
// It returns an error if the delivery is halted, for example because those middlewares have changed the ID.
func RecordFinal(msg *message.Message, cfg Config) (inbox.Key, error) {
	key, err := cfg.Functions().Key(msg)
	if err != nil {
		return key, failure.Permanent(err)
	}
	return key, nil
}

// DefaultConsumer is the default for [Config.Consumer].
func DefaultConsumer(msg *message.Message) string {
	return delivery.StoredConsumerOr(msg, message.HandlerNameFromCtx(msg.Context()))
}

// IsSpurious reports whether msg is a spurious empty message, such as a closing AMQP channel yields. It
// returns false for an empty message that is known to come from a producer.
func IsSpurious(msg *message.Message, key inbox.Key) bool {
	return key.MessageID == "" && delivery.IsPhantom(msg) && !delivery.RouteIn(msg.Context()).KnownFromProducer
}

// LogFields returns the log fields that identify a message.
func LogFields(key inbox.Key) watermill.LogFields {
	return watermill.LogFields{"message_uuid": key.MessageID, "consumer": key.Consumer}
}

// WithTenant returns ctx with the tenant of key, which identifies the incoming message. Each handler mode calls it to
// build the handler's context.
//
// The stores read that tenant when the handler inserts an outgoing message that has neither a tenant nor an
// idempotency key, and store the message under it. Without the tenant, erasing a tenant's data would miss those
// messages.
func WithTenant(ctx context.Context, key inbox.Key) context.Context {
	if key.Tenant == "" {
		return ctx
	}
	return delivery.WithTenant(ctx, key.Tenant)
}
