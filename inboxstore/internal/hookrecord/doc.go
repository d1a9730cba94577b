// Package hookrecord keeps a dead hook from committing twice, or after a leased handler's success.
//
// A dead hook is deduplicated like a consumer, by an inbox row under the name [rowformat.DeadHookConsumer]. That row is
// the message's hook record. The success of a leased handler whose completion has not committed takes its place.
//
// Unless its comment says otherwise, a function runs in the transaction of ctx, with table scans disabled.
package hookrecord
