// Package rowclaim coordinates a subscriber and a handler's transaction, which both act on the row of a stored message.
//
// The transaction fences the row: it locks the row and marks it as processed, if the subscriber's lease is still
// current. The subscriber must not renew the lease meanwhile. Once the outcome is stored, the subscriber writes nothing
// after the ack or nack.
package rowclaim
