package stagetest

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// FixedResultStore is a store that returns a fixed result.
type FixedResultStore struct {
	Outcome inbox.Outcome
	err     error
}

// TryBegin implements middleware.InboxStore.
func (s FixedResultStore) TryBegin(context.Context, inbox.Key) (inbox.Outcome, error) {
	return s.Outcome, s.err
}

// Complete implements middleware.InboxStore.
func (FixedResultStore) Complete(context.Context, inbox.Key) error { return nil }

// Abandon implements middleware.InboxStore.
func (FixedResultStore) Abandon(context.Context, inbox.Key) (bool, error) { return true, nil }

// FailingBuryStore is a store that fails to save dead messages.
type FailingBuryStore struct {
	storeapi.Inbox
	Err error
}

// Bury implements storeapi.Inbox.
func (b FailingBuryStore) Bury(context.Context, inbox.Dead, delivery.Details) error { return b.Err }

// NoOpStore is a no-op store.
type NoOpStore struct{}

// TryBegin implements middleware.InboxStore.
func (NoOpStore) TryBegin(context.Context, inbox.Key) (inbox.Outcome, error) { return inbox.Fresh, nil }

// Complete implements middleware.InboxStore.
func (NoOpStore) Complete(context.Context, inbox.Key) error { return nil }

// Abandon implements middleware.InboxStore.
func (NoOpStore) Abandon(context.Context, inbox.Key) (bool, error) { return true, nil }

// FreshStore reports every message as new, and stores nothing. It runs no SQL, so its transactions can overlap on
// SQLite.
type FreshStore struct {
	NoOpStore
	storeapi.InboxHandle
	work *uow.UnitOfWork
}

// NewFreshStore returns a store whose unit of work is work.
func NewFreshStore(work *uow.UnitOfWork) FreshStore {
	return FreshStore{InboxHandle: storeapi.NewInboxHandle(freshProtocol{work: work}), work: work}
}

// UnitOfWork implements middleware.ChainInbox.
func (s FreshStore) UnitOfWork() *uow.UnitOfWork { return s.work }

// Validate implements middleware.ChainInbox.
func (FreshStore) Validate() error { return nil }

// Check implements middleware.ChainInbox.
func (FreshStore) Check(context.Context) error { return nil }

// Pauses implements middleware.ChainInbox.
func (FreshStore) Pauses(context.Context) ([]inbox.Pause, error) { return nil, nil }

// Pause implements middleware.ChainInbox.
func (FreshStore) Pause(context.Context, inbox.Pause) (bool, error) {
	return false, errors.ErrUnsupported
}

// Find implements middleware.ChainInbox.
func (FreshStore) Find(context.Context, inbox.Lookup) ([]inbox.Finding, error) { return nil, nil }

// freshProtocol is the protocol of a FreshStore. It has only the operations that the tests reach.
type freshProtocol struct {
	storeapi.Inbox
	work *uow.UnitOfWork
}

func (p freshProtocol) UnitOfWork() *uow.UnitOfWork { return p.work }

func (freshProtocol) LockWait() time.Duration { return 0 }

func (freshProtocol) Intakes() delivery.IntakeStore { return nil }

func (freshProtocol) Unwrapped() any { return nil }

func (freshProtocol) TryBeginBatch(_ context.Context, keys []inbox.Key, _ delivery.BeginOptions) ([]inbox.Outcome, error) {
	return make([]inbox.Outcome, len(keys)), nil
}

func (freshProtocol) TakeLease(context.Context, inbox.Key, time.Duration, *delivery.Firsts) (inbox.Outcome, delivery.Lease, error) {
	return inbox.Fresh, delivery.Lease{}, nil
}

func (freshProtocol) CompleteLease(context.Context, inbox.Key, delivery.Lease) error { return nil }

func (freshProtocol) Fail(context.Context, delivery.Failure, delivery.Details) (int, error) {
	return 1, nil
}

// RecordingOutbox is an outbox that records enqueued messages. It fails outside a transaction.
type RecordingOutbox struct {
	Err    error
	Calls  int
	Staged []string
}

// Stage implements middleware.Stager.
func (s *RecordingOutbox) Stage(ctx context.Context, topic string, messages ...*message.Message) error {
	s.Calls++
	if _, err := uow.Tx[*sql.Tx](ctx); err != nil || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}

	if s.Err != nil {
		return s.Err
	}

	for _, msg := range messages {
		s.Staged = append(s.Staged, topic+"/"+msg.UUID)
	}

	return nil
}
