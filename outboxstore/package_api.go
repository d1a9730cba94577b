package outboxstore

import (
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
)

// packageHandle lets package queueapi call the methods of [packageAPI], without exporting them to users.
type packageHandle = backend.Handle[packageAPI]

// packageAPI has the functions whose signatures name this package's types, and so cannot be declared in package
// storeapi. It has no state. Package queueapi documents them.
type packageAPI struct{}

func (packageAPI) Unwrap(s Source) *Store { return s.unwrapped() }

func (packageAPI) EnvelopeOfRow(row queue.Envelope) Envelope { return envelopeOfRow(row) }

func (packageAPI) CheckEnvelopes(s Source, envelopes []Envelope) error {
	return s.unwrapped().checkEnvelopes(envelopes...)
}

func (packageAPI) NewInboxAppender(stored *sqlqueue.InboxTable, opts []Option) *inboxAppender {
	return newInboxAppender(stored, opts)
}
