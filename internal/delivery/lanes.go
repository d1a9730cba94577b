package delivery

import "context"

// Lane describes the stored messages that are ahead of a message. A lane is the sequence of a consumer's stored
// messages with one ordering key, which are delivered one at a time.
type Lane struct {
	// Key is the ordering key under which they are stored.
	Key string
	// FirstMessageID is the ID of the first of them, or empty if there are none.
	FirstMessageID string
	// UsesSharedKey is set if the message gets [Details.TopicKey] or [RecordKeys.Partition] instead of its ordering
	// key. The message then waits behind the stored messages of its whole topic or partition.
	UsesSharedKey bool
}

// OrderingLookup lets the stages look up ordering keys in the inbox store. It complements the operation
// Behind, which stores a message behind earlier ones with its ordering key, but does not return a Lane or a Summary.
type OrderingLookup interface {
	// Lane returns the lane in which Behind would store p.
	Lane(ctx context.Context, p Postponed, details Details) (Lane, error)
	// Summarize lists the ordering keys and IDs of the consumer's stored messages, which saves the stages a query for
	// each waiting delivery. After a failure, it returns the zero Summary, and the stages check each message
	// individually. ctx belongs to a router's delivery.
	Summarize(ctx context.Context, consumer string) Summary
}
