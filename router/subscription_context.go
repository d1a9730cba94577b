package router

import (
	"slices"

	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/baggage"
	"go.opentelemetry.io/otel/propagation"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// A subscriber or its wrapper can put values, such as a tenant, into a message's context. The inbox cannot store them,
// and a retry from the inbox does not pass the wrapper. This file decides when such a message waits unacked instead.

// mustKeepContext reports whether msg, a message from the broker, must stay out of the retry queue because of its
// context values.
func (s *subscription) mustKeepContext(msg *message.Message) bool {
	p := &s.plan

	hasRetryQueue := p.receivesStored && p.backsOff()
	demandsRetryQueue := p.retry.Aside == On || p.ordersKeysOnlyInInbox()
	if !hasRetryQueue || demandsRetryQueue || p.transport.LacksForeignContextValues {
		return false
	}

	// A shutdown would lose a message that is held in memory, and all those that wait behind it.
	if p.transport.QueuesInMemory() {
		return false
	}

	return introspect.HasApplicationValues(msg.Context(), s.ctx) || s.hasOwnBaggage(msg)
}

// hasOwnBaggage reports whether the context of msg has OpenTelemetry baggage that a retry from the inbox would lack.
// Unlike a span, baggage carries the application's data. A retry has only the baggage that the metadata propagates.
func (s *subscription) hasOwnBaggage(msg *message.Message) bool {
	delivered := baggage.FromContext(msg.Context())
	if delivered.Len() == 0 {
		return false
	}

	retryCtx := otel.GetTextMapPropagator().Extract(s.ctx, propagation.MapCarrier(msg.Metadata))
	restored := baggage.FromContext(retryCtx)

	return slices.ContainsFunc(delivered.Members(), func(member baggage.Member) bool {
		return restored.Member(member.Key()).Value() != member.Value()
	})
}

// ordersKeysOnlyInInbox reports whether the handler has an OrderingKey that its subscriber does not enforce. Later
// messages with a key would then overtake a held message, and wait only for a stored one.
func (p *plan) ordersKeysOnlyInInbox() bool {
	t := &p.transport
	deliversInOrder := p.ordering == broker.Ordered && (!t.Concurrent || t.OrdersMessageGroups)
	return p.spec.cfg.OrderingKey != nil && p.storesKeyedFailures && !p.ordersByKey && !deliversInOrder
}

// logHoldForContext logs once that failed messages wait unacked because of their context values.
func (s *subscription) logHoldForContext(ordering delivery.OrderingPlan) {
	s.logContextValuesOnce.Do(func() {
		line := logContextValues
		if ordering.Partitioned || s.plan.transport.OrdersRecordsByKey {
			line = logKafkaContextValues
		}
		line.Log(s.router.logger, s.logFields())
	})
}
