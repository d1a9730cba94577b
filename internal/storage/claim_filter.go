package storage

import "context"

type (
	topicKey  struct{}
	limitsKey struct{}
)

// The inbox passes these filters to the claims of its queues through the context. A row that a
// filter excludes still blocks the later rows of its ordering key.

// WithClaimTopic restricts the claims of an SQL queue to rows of topic and rows that are addressed
// to the consumer regardless of topic. An empty topic removes the filter. Dialects without the
// claim_bounded statement ignore the filter.
func WithClaimTopic(ctx context.Context, topic string) context.Context {
	return context.WithValue(ctx, topicKey{}, topic)
}

// ClaimTopic returns the topic filter of ctx, or "" if there is none.
func ClaimTopic(ctx context.Context) string {
	topic, _ := ctx.Value(topicKey{}).(string)
	return topic
}

// WithClaimLimits restricts the claims of an in-memory queue. limits maps an ordering key to the
// highest sequence number that can be claimed for that key.
func WithClaimLimits(ctx context.Context, limits map[string]int64) context.Context {
	return context.WithValue(ctx, limitsKey{}, limits)
}

// ClaimLimits returns the limits set by [WithClaimLimits], or nil.
func ClaimLimits(ctx context.Context) map[string]int64 {
	limits, _ := ctx.Value(limitsKey{}).(map[string]int64)
	return limits
}
