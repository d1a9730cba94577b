// Package leases protects a broker's message whose handler runs outside a transaction.
//
// No lock can protect the inbox row of such a message. The row is committed with a lease token and an expiry instead,
// and changes only for the holder of that token.
package leases
