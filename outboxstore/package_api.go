package outboxstore

import (
	"context"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// packageHandle lets package queueapi call the methods of [packageAPI], without exporting them to users.
type packageHandle = backend.Handle[packageAPI]

// packageAPI has the functions whose signatures name this package's types, and so cannot be declared in package
// storeapi. It has no state. Package queueapi documents them.
type packageAPI struct{}

func (packageAPI) NewQueue(work *uow.UnitOfWork, opts []Option) *Store { return newQueue(work, opts) }
func (packageAPI) Scope(s *Store, name string) *Store                  { return s.scope(name) }
func (packageAPI) SQLStore(s Source) *Store                            { return s.sqlStore() }
func (packageAPI) LeaseQueue(s Source) leaseQueue                      { return sourceQueue{s} }
func (packageAPI) Take(m *Memory, fit func(Row) bool) []Row            { return m.take(fit) }
func (packageAPI) Replace(m *Memory, e Envelope) bool                  { return m.replace(e) }

func (packageAPI) CheckEnvelopes(s Source, envelopes []Envelope) error {
	return s.checkEnvelopes(envelopes...)
}

func (packageAPI) Insert(ctx context.Context, s *Store, envelopes []Envelope) ([]Result, error) {
	return s.dedup.append(ctx, envelopes)
}

func (packageAPI) InsertInMemory(ctx context.Context, m *Memory, envelopes []Envelope) ([]Result, error) {
	return m.append(ctx, envelopes)
}

func (packageAPI) LookUp(ctx context.Context, s *Store, e Envelope) (Result, error) {
	return s.dedup.lookUp(ctx, e)
}

func (packageAPI) CompleteIn(ctx context.Context, m *Memory, lease Lease) (bool, error) {
	return m.completeIn(ctx, lease)
}

func (packageAPI) EngineSource(store leaseQueue) queue.Source {
	return engineSource{store: store, keepCompleted: true}
}

func (packageAPI) NewMessage(e Envelope) *message.Message { return messageWithEnvelopeMetadata(e) }
