package storage

// InboxColumns are the columns of a claimed row that the inbox's queues have, and the outbox lacks.
type InboxColumns struct {
	Digest  int64 // see inbox.Key
	MustRun bool  // the message has failed in its handler, or has been dead
}
