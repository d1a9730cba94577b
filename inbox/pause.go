package inbox

import "time"

// Pause describes a paused consumer or outbox topic.
type Pause struct {
	// Name is the consumer or the outbox topic. A topic that ends in "*" is a prefix.
	Name string
	// By names the operator, and Reason explains the pause. Both are optional, and are truncated to
	// 255 bytes.
	By, Reason string
	// Since is the time at which the pause began. The store sets it.
	Since time.Time
}
