package main

import (
	"encoding/json"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/middleware"
)

const (
	topicCharge         = "charge_requests"
	topicChargeResult   = "charge_results"
	topicTimeout        = "payment_timeouts"
	topicReverse        = "reversal_requests"
	topicReversalResult = "reversal_results"
)

// customerKey is the metadata key that carries the tenant of a charge request.
const customerKey = "customer"

// payload is the body of every message in the saga.
type payload struct {
	Order  string        `json:"order"`
	Card   string        `json:"card,omitempty"`   // only in a charge request
	Cents  int           `json:"cents,omitempty"`  // only in a charge request
	Status paymentStatus `json:"status,omitempty"` // only in a result
}

// messageID derives the ID from the order, so the timeout can be canceled without storing its ID.
func messageID(topic, orderID string) string { return topic + "/" + orderID }

func encode(topic string, p payload) *message.Message {
	data, _ := json.Marshal(p) // strings and integers cannot fail
	return message.NewMessage(messageID(topic, p.Order), data)
}

// decode returns a permanent error for a malformed payload, because a retry would not help.
func decode(data []byte) (payload, error) {
	var p payload
	if err := json.Unmarshal(data, &p); err != nil {
		return p, middleware.Permanent(fmt.Errorf("decode the payload: %w", err))
	}
	return p, nil
}
