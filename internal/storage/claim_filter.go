package storage

import (
	"context"
	"time"
)

type (
	topicKey  struct{}
	limitsKey struct{}
)

// The inbox uses the context values below to restrict which rows a queue's Claim method leases. A
// row that is excluded in this way still blocks later rows with the same ordering key.

// WithClaimTopic returns a context that makes a SQL queue's Claim method lease only rows of the
// given topic, and rows that any handler of the consumer can receive. An empty topic removes the
// filter. A dialect with only the older claim statement ignores the filter and leases rows of
// all topics.
func WithClaimTopic(ctx context.Context, topic string) context.Context {
	return context.WithValue(ctx, topicKey{}, topic)
}

// ClaimTopic returns the topic filter of ctx, or "" if there is none.
func ClaimTopic(ctx context.Context) string {
	topic, _ := ctx.Value(topicKey{}).(string)
	return topic
}

// ClaimLimit restricts the rows of an ordering key that may be leased.
type ClaimLimit struct {
	// Seq is the highest row number.
	Seq int64
	// Due is the latest due time of a row that has never been claimed.
	Due time.Time
}

// WithClaimLimits returns a context that restricts which rows an in-memory queue's Claim method
// leases. limits is indexed by ordering key.
func WithClaimLimits(ctx context.Context, limits map[string]ClaimLimit) context.Context {
	return context.WithValue(ctx, limitsKey{}, limits)
}

// ClaimLimits returns the limits set by [WithClaimLimits], or nil.
func ClaimLimits(ctx context.Context) map[string]ClaimLimit {
	limits, _ := ctx.Value(limitsKey{}).(map[string]ClaimLimit)
	return limits
}
