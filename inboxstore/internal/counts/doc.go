// Package counts counts stored messages by consumer, state and topic, for operators and gauges.
package counts
