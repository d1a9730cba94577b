package storage

// Box is the value of the column box in the tables that the inbox and the outbox share.
type Box string

// The two boxes.
const (
	Inbox  Box = "inbox"
	Outbox Box = "outbox"
)
