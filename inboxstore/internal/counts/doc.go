// Package counts reports the number of stored messages by consumer, state and topic, for operators and gauges.
package counts
