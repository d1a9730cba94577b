// Package forget deletes the inbox rows of a consumer's processed messages, so that an operator can rebuild a
// projection.
//
// It deletes one page per transaction. It keeps the inbox rows of messages whose stored row is canceled or erased,
// because they must stay duplicates. The guard, in guard.go, checks that the consumer is paused or stopped.
package forget
