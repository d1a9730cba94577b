// Package subscriber delivers stored messages: accepted messages, delayed retries and replays.
//
// A subscription runs an engine of package queue for each of its consumer's two queues. The engine claims rows under a
// lease, renews it, and writes the results back. This package supplies the engine's source and its destination, which
// sends each message to the subscription's channel; see delivery.go.
//
// The two queues follow different rules, and a due retry does not wait behind the accepted backlog. An ordering key
// spans both. An accepted message reserves its ID on arrival, is completed by the handler's fence, and is then
// retained. A retry is deduplicated like a redelivery, and deleted after its success.
package subscriber
