// Package claimtopic passes a topic filter from the inbox to the claims of its queues.
//
// A filtered claim leases only rows of that topic and rows that are addressed by consumer alone.
// Any other row blocks the later rows of its ordering key. The SQL outbox and dialects without
// the statement claim_bounded ignore the filter.
package claimtopic

import "context"

type key struct{}

// With returns a context whose claims are restricted to topic. An empty topic removes the filter.
func With(ctx context.Context, topic string) context.Context {
	return context.WithValue(ctx, key{}, topic)
}

// From returns the topic filter of ctx, or "" if there is none.
func From(ctx context.Context) string {
	topic, _ := ctx.Value(key{}).(string)
	return topic
}
