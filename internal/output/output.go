// Package output lets a shared transaction insert the messages that its handlers return together,
// instead of with one statement per handler. It connects packages middleware and outboxstore.
package output

import "context"

// Buffer holds returned messages that are validated but not yet inserted. The outbox store
// implements it.
type Buffer interface {
	// Full reports whether the buffer must be flushed before the next handler runs.
	Full() bool
	// Flush inserts the messages and empties the buffer. It must be called outside any savepoint.
	//
	// Flush fails if the result could differ from that of inserting each message as it was
	// returned. After any error, the caller must roll back and run the handlers without a buffer.
	Flush() error
}

// Shared is the output of one shared transaction. It is not safe for concurrent use.
type Shared struct {
	// Transaction is a context that carries the whole transaction.
	Transaction context.Context
	// Buffer is nil until a store buffers a message.
	Buffer Buffer
}

// Context permits a store's Stage method to buffer the messages in Shared. Contexts derived from it
// do not, because a wrapper around the store may have opened a savepoint.
type Context struct {
	context.Context
	Shared *Shared
}

// Pinned is implemented by a connection whose statements name the schema of the outbox table.
type Pinned interface {
	// OutboxSchema returns that schema, or "" if search_path resolves the table.
	OutboxSchema() string
}
