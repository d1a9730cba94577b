package health

// These statements read no row, but fail on a read-only PostgreSQL or MySQL server.
//
// The router's readiness check runs one of them, because a ping also succeeds on a replica after a failover.
const (
	InboxWritable  = "SELECT 1 FROM inbox_messages WHERE 1 = 0 FOR UPDATE"
	OutboxWritable = "SELECT 1 FROM outbox_messages WHERE 1 = 0 FOR UPDATE"
)
