package middleware_test

import (
	"context"
	"errors"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// freshStore reports every message as new, and stores nothing. It runs no SQL, so its transactions can overlap on
// SQLite.
type freshStore struct {
	noOpStore
	storeapi.InboxHandle
	work *uow.UnitOfWork
}

func newFreshStore(work *uow.UnitOfWork) freshStore {
	return freshStore{InboxHandle: storeapi.NewInboxHandle(freshProtocol{work: work}), work: work}
}

func (s freshStore) UnitOfWork() *uow.UnitOfWork                 { return s.work }
func (freshStore) Validate() error                               { return nil }
func (freshStore) Check(context.Context) error                   { return nil }
func (freshStore) Pauses(context.Context) ([]inbox.Pause, error) { return nil, nil }

func (freshStore) Pause(context.Context, inbox.Pause) (bool, error) {
	return false, errors.ErrUnsupported
}

func (freshStore) Find(context.Context, inbox.Lookup) ([]inbox.Finding, error) { return nil, nil }

// freshProtocol is the protocol of a freshStore. It has only the operations that the tests reach.
type freshProtocol struct {
	storeapi.Inbox
	work *uow.UnitOfWork
}

func (p freshProtocol) UnitOfWork() *uow.UnitOfWork { return p.work }
func (freshProtocol) LockWait() time.Duration       { return 0 }
func (freshProtocol) Intakes() delivery.IntakeStore { return nil }
func (freshProtocol) Unwrapped() any                { return nil }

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
