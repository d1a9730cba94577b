// Package queue is the engine that works off a table of messages. It leases due rows from a [Source], passes each to a
// [Destination], and writes the [Result] back. The outbox's forwarder runs an engine whose destination is a broker. The
// inbox's subscriber runs one for each queue of a consumer, and its destination is the subscription's channel.
//
// A row passes through these files:
//
//  1. claim.go leases it. wake.go tells an idle engine when to claim.
//  2. workers.go puts it in a lane, and hands that lane to a worker.
//  3. deliver.go calls the destination, and buffers the update that its result asks for.
//  4. writeback.go writes the buffered updates. Until then, renew.go renews the row's lease.
//
// run.go starts those loops and shuts them down. run_once.go takes the same steps in the caller's goroutine.
//
// A lane is a list of rows that must be delivered in order, usually because they share an ordering key. If its first
// row is not completed, the others are released undelivered.
//
// A destination that can fail as a whole also supplies a [Supervisor], which can stop the engine or delay some rows.
package queue
