package main

import (
	"context"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// addHandlers adds the steps of the saga to r. Remote calls run in leased mode. State changes run
// in transactions.
//
// A charge request is dead after the last delay in backoff. Keep the sum of the delays below
// paymentTimeout, so that a provider outage releases the stock early.
func (s *shop) addHandlers(r *router.Router, subscriber message.Subscriber, backoff []time.Duration) {
	charges := router.Configure(subscriber, router.SubscriberConfig{
		Mode:   router.Leased,
		Retry:  router.Retry{Pauses: backoff},
		OnDead: s.onChargeDead,
		IdempotencyKey: func(msg *message.Message) (tenant, key string) {
			return msg.Metadata.Get(customerKey), "" // lets erase find stored requests
		},
	})

	// No step compensates for the remaining steps, so their retries are unlimited.
	unlimited := router.Retry{Pauses: backoff, MaxAttempts: -1}
	leased := router.Configure(subscriber, router.SubscriberConfig{Mode: router.Leased, Retry: unlimited})
	events := router.Configure(subscriber, router.SubscriberConfig{Retry: unlimited})

	r.AddHandler("charge", topicCharge, charges, topicChargeResult, nil, s.charge)
	r.AddConsumerHandler("charge_result", topicChargeResult, events, s.onChargeResult)
	r.AddConsumerHandler("timeout", topicTimeout, leased, s.onTimeout)
	r.AddHandler("reverse", topicReverse, leased, topicReversalResult, nil, s.reverse)
	r.AddConsumerHandler("reversal_result", topicReversalResult, events, onReversalResult)
}

// charge runs at least once. The order's ID is the provider's idempotency key.
func (s *shop) charge(msg *message.Message) ([]*message.Message, error) {
	p, err := decode(msg.Payload)
	if err != nil {
		return nil, err
	}

	// A paused or replayed request can arrive after the order has ended. The order can also time out
	// right after this check. Its reversal then refunds or blocks the charge.
	current, _, err := s.status(msg.Context(), p.Order)
	if err != nil {
		return nil, err
	}
	if current != pending {
		return nil, nil
	}

	status, err := s.payments.charge(msg.Context(), p.Order, p.Card, p.Cents)
	if err != nil {
		return nil, err
	}

	return message.Messages{encode(topicChargeResult, payload{Order: p.Order, Status: status})}, nil
}

// onChargeResult confirms or declines the order, in the transaction of the message.
func (s *shop) onChargeResult(msg *message.Message) error {
	p, err := decode(msg.Payload)
	if err != nil {
		return err
	}

	switch p.Status {
	case statusCharged:
		return s.decide(msg.Context(), p.Order, confirmed, "paid")
	case statusDeclined:
		return s.decide(msg.Context(), p.Order, declined, "card declined")
	default:
		return nil // the order's reversal reached the provider first
	}
}

// onTimeout asks the provider before it abandons an order. After an outage, an overdue timeout can
// overtake a result that is already waiting, so a pending order may have been paid in time.
func (s *shop) onTimeout(msg *message.Message) error {
	p, err := decode(msg.Payload)
	if err != nil {
		return err
	}

	current, _, err := s.status(msg.Context(), p.Order)
	if err != nil {
		return err
	}
	if current != pending {
		return nil
	}

	status, err := s.payments.lookup(msg.Context(), p.Order)
	if err != nil {
		return err
	}

	// A leased handler has no transaction. OnComplete uses the one that marks the timeout as processed.
	return middleware.OnComplete(msg.Context(), func(ctx context.Context) error {
		switch status {
		case statusCharged:
			return s.decide(ctx, p.Order, confirmed, "paid")
		case statusDeclined:
			return s.decide(ctx, p.Order, declined, "card declined")
		default:
			return s.decide(ctx, p.Order, reversing, "payment timed out")
		}
	})
}

// onChargeDead runs when every attempt to charge has failed. That is not a decline: the provider may
// have charged the card and then failed to answer.
func (s *shop) onChargeDead(ctx context.Context, dead inbox.Dead) error {
	p, err := decode(dead.Payload)
	if err != nil {
		return nil // a malformed request names no order, and an error would retry it forever
	}
	return s.decide(ctx, p.Order, reversing, "provider unavailable")
}

// reverse runs at least once, with the idempotency key of the charge.
func (s *shop) reverse(msg *message.Message) ([]*message.Message, error) {
	p, err := decode(msg.Payload)
	if err != nil {
		return nil, err
	}

	status, err := s.payments.reverse(msg.Context(), p.Order)
	if err != nil {
		return nil, err
	}

	return message.Messages{encode(topicReversalResult, payload{Order: p.Order, Status: status})}, nil
}

// onReversalResult ends an abandoned order as refunded, or as canceled if it was never charged.
func onReversalResult(msg *message.Message) error {
	p, err := decode(msg.Payload)
	if err != nil {
		return err
	}

	if p.Status == statusRefunded {
		return finishReversal(msg.Context(), p.Order, refunded)
	}
	return finishReversal(msg.Context(), p.Order, canceled)
}
