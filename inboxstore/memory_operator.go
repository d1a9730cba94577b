package inboxstore

import (
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/pauses"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// memoryOperator runs the operator's commands on a Memory.
type memoryOperator struct {
	mu       *sync.Mutex
	work     *uow.UnitOfWork
	records  *memoryRecords
	dedup    *memoryDedup
	queue    *memoryQueue
	retries  *memoryRetries
	ordering *memoryOrdering

	changes   memoryChanges
	edited    []memoryOriginal
	pauses    pauses.Memory
	observers observers
}
