// Package record reads and writes single rows of inbox_stored, and compares a delivery with the row that has its ID.
//
// A consumer has two queues in that table. Its main queue has the consumer's name, and holds its accepted and dead
// messages. Its retry queue holds the messages of a broker that are retrying or blocked.
//
// A record's origin is a header that is stored with its metadata. It says whether the message came from a broker, and
// whether its idempotency key is confirmed, which means that the inbox stage has computed it.
package record
