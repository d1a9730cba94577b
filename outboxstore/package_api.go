package outboxstore

import (
	"context"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/queue/sqlqueue"
)

// packageHandle lets package queueapi call the methods of [packageAPI], without exporting them to users.
type packageHandle = backend.Handle[packageAPI]

// packageAPI has the functions whose signatures name this package's types, and so cannot be declared in package
// storeapi. It has no state. Package queueapi documents them.
type packageAPI struct{}

func (packageAPI) SQLStore(s Source) *Store                 { return s.sqlStore() }
func (packageAPI) Take(m *Memory, fit func(Row) bool) []Row { return m.take(fit) }
func (packageAPI) Replace(m *Memory, e Envelope) bool       { return m.replace(e) }

func (packageAPI) CheckEnvelopes(s Source, envelopes []Envelope) error {
	return s.checkEnvelopes(envelopes...)
}

func (packageAPI) InsertInMemory(ctx context.Context, m *Memory, envelopes []Envelope) ([]Result, error) {
	return m.append(ctx, envelopes)
}

func (packageAPI) CompleteIn(ctx context.Context, m *Memory, lease Lease) (bool, error) {
	return m.completeIn(ctx, lease)
}

func (packageAPI) EngineSource(m *Memory) queue.Source { return engineSource{store: m} }

func (packageAPI) NewInboxAppender(stored *sqlqueue.InboxTable, opts []Option) *inboxAppender {
	return newInboxAppender(stored, opts)
}
