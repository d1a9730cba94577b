// Package ignored reads the history of messages that a cqrs processor has ignored, and deletes their rows in a shared
// transaction. Any other transaction is rolled back instead.
package ignored
