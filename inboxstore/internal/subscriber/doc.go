// Package subscriber delivers stored messages: accepted messages, delayed retries and replays.
//
// A subscription runs an engine of package queue for each of its consumer's two queues. The engine claims rows under a
// lease, renews it, and writes the results back. This package supplies the engine's source and its destination, which
// sends each message to the subscription's channel; see delivery.go.
package subscriber
