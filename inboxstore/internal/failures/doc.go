// Package failures keeps two records of a message's failures.
//
// The failure count, with the last error, decides the backoff and when the message is dead. The history holds the
// errors of recent attempts, for operators.
//
// The stages can also count a delivery in advance, before its handler runs, so that a crash counts as an attempt. That
// is a provisional count.
package failures
