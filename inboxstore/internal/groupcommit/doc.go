// Package groupcommit lets the library's own writes for concurrent messages share transactions.
//
// A commit costs far more than a row. While a [Writer] is busy, further writes therefore wait, and are then committed
// as a group. An idle writer runs a write immediately, as a group of one. No handler, hook or completion function
// of the application runs in a group.
//
// Sharing does not change a write's result:
//   - A call returns only after its transaction has ended.
//   - If a group rolls back, each of its writes is repeated alone, and gets its own error. A bad row thus fails no other.
//   - A group does not wait long for a lock. It rolls back, so that only the locked row's write goes on waiting.
//   - If the outcome of a commit is unknown, all of its writes get that error, and none is repeated.
package groupcommit
