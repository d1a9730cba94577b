// Package inbox defines the types and errors that the middlewares and the stores share. It imports
// only the standard library.
//
// Applications need only a few of them:
//   - Errors such as [ErrInFlight] explain why a delivery was not processed. [Transient] identifies
//     the errors that the message did not cause.
//   - [Lookup] and [Finding] are the query and the result of a search for a message.
//   - [Failures] groups failed messages by error.
//   - [Edit] describes changes to a dead message before it is replayed.
//
// # Implementing a store
//
// A custom store returns an [Outcome] for each [Key], and records [Failure], [Postponed] and [Dead]
// values. The remaining declarations support this library's own stores and middlewares:
//   - [Key.Validate], [TextFault] and [Clean] enforce the text limits that all supported databases
//     share.
//   - [WithKey], [WithKeyOf], [KeyFrom] and [ConsumerFrom] pass the key and the [Claim] of a
//     message that the inbox delivers through its context.
//   - [WithFirsts] and [TellFirst] report the original message of a [Duplicate].
//   - [Lease] reserves a message that is handled outside a transaction.
package inbox

// Where to start reading: inbox.go has Key and Outcome, the basis of deduplication, and errors.go has
// the errors of a delivery. claim.go, first.go and lease.go pass facts between the stores and the
// middlewares. Most other files each hold the types of one operator action, such as Find or Erase.
