// Package operator implements an operator's commands: finding messages, listing failures, and replaying, editing,
// discarding, retrying and giving up stored messages.
//
// It selects the rows, and divides them into transactions. Package retries changes their states.
package operator
