// Package claimfilter passes filters from the inbox to the claims of its queues.
// A row that a filter excludes blocks the later rows of its ordering key.
package claimfilter

import "context"

type (
	topicKey  struct{}
	limitsKey struct{}
)

// WithTopic restricts the claims of an SQL queue to rows of topic and rows that are addressed by consumer alone.
// An empty topic removes the filter. Dialects without the statement claim_bounded ignore it.
func WithTopic(ctx context.Context, topic string) context.Context {
	return context.WithValue(ctx, topicKey{}, topic)
}

// Topic returns the topic filter of ctx, or "" if there is none.
func Topic(ctx context.Context) string {
	topic, _ := ctx.Value(topicKey{}).(string)
	return topic
}

// WithLimits restricts the claims of a memory queue. For each ordering key in limits, rows with a higher number are excluded.
func WithLimits(ctx context.Context, limits map[string]int64) context.Context {
	return context.WithValue(ctx, limitsKey{}, limits)
}

// Limits returns the limits set by [WithLimits], or nil.
func Limits(ctx context.Context) map[string]int64 {
	limits, _ := ctx.Value(limitsKey{}).(map[string]int64)
	return limits
}
