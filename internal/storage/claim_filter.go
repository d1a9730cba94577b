package storage

import "context"

type (
	topicKey  struct{}
	limitsKey struct{}
)

// The inbox passes these filters to the claims of its queues. An excluded row blocks the later rows of its ordering key.

// WithClaimTopic restricts the claims of an SQL queue to rows of topic and rows that are addressed by consumer alone.
// An empty topic removes the filter. Dialects without the statement claim_bounded ignore it.
func WithClaimTopic(ctx context.Context, topic string) context.Context {
	return context.WithValue(ctx, topicKey{}, topic)
}

// ClaimTopic returns the topic filter of ctx, or "" if there is none.
func ClaimTopic(ctx context.Context) string {
	topic, _ := ctx.Value(topicKey{}).(string)
	return topic
}

// WithClaimLimits restricts the claims of a memory queue. For each ordering key in limits, rows with a higher number are excluded.
func WithClaimLimits(ctx context.Context, limits map[string]int64) context.Context {
	return context.WithValue(ctx, limitsKey{}, limits)
}

// ClaimLimits returns the limits set by [WithClaimLimits], or nil.
func ClaimLimits(ctx context.Context) map[string]int64 {
	limits, _ := ctx.Value(limitsKey{}).(map[string]int64)
	return limits
}
