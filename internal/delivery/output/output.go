// Package output lets a shared transaction insert the messages that its handlers return together,
// instead of with one statement per handler. It connects packages middleware and outboxstore.
package output

import "context"

// Buffer holds returned messages that are validated but not yet inserted. The outbox store
// implements it.
type Buffer interface {
	// Full reports whether the buffer must be flushed before the next handler runs.
	Full() bool
	// Flush inserts the messages and empties the buffer. It must not be called while a handler runs.
	//
	// Flush fails if the result could differ from that of inserting each message as it was
	// returned. After any error, the caller must roll back and run the handlers without a buffer.
	Flush() error
}

// Shared is the output of one shared transaction. It is not safe for concurrent use.
type Shared struct {
	// Transaction carries the shared transaction itself, apart from any one handler's context. Flush inserts in it.
	Transaction context.Context
	// Outbox is the middleware's outbox. A store buffers only if Outbox is that store itself. A wrapper around the
	// store may depend on the inserted rows or on the insert's error.
	Outbox any
	// Buffer is nil until a store buffers a message.
	Buffer Buffer
}

// Context permits a store's Stage method to buffer the messages in Shared. Stage checks the type of its context, so a
// context that is derived from this one gives no such permission.
type Context struct {
	context.Context
	Shared *Shared
}

// SchemaPinner is implemented by a connection whose statements name the schema of the outbox table. The outbox store
// asks its connection for that schema, and otherwise uses the schema of the dialect.
type SchemaPinner interface {
	// OutboxSchema returns that schema, or "" if search_path resolves the table.
	OutboxSchema() string
}
