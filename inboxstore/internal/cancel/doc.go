// Package cancel cancels and reschedules a stored message whose delivery has not started.
//
// A canceled message has a canceled stored row, and a processed inbox row, so that its duplicates are skipped. The
// queued rows of a message are its rows in the consumer's main queue and retry queue.
package cancel
