// Package leased runs a handler under a lease, outside any transaction. One short transaction takes the lease, and
// another marks the message as processed.
//
// Start with leased.go. renewal.go renews and releases the lease, and success.go has the steps after the handler has
// returned nil.
package leased
