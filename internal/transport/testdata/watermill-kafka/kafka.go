// Package kafka stands in for watermill-kafka, whose context keys are recognized by import path.
package kafka

// Key is the type of the context keys.
type Key int
