package inboxstore

import (
	"sync"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// memoryOperator runs the commands with which an operator or the application inspects and changes the messages of a
// Memory: find, cancel, reschedule, erase, forget, pause, and those for dead messages. Its methods are in the
// memory_operator_*.go files. The first group of fields points to the Memory's mutex and other components. The
// second group is the state that only these commands change.
type memoryOperator struct {
	mu       *sync.Mutex
	work     *uow.UnitOfWork
	records  *memoryRecords
	dedup    *memoryDedup
	queue    *memoryQueue
	retries  *memoryRetries
	ordering *memoryOrdering

	// changes holds the calls of Cancel and Reschedule that wait for their transactions to end.
	changes memoryChanges

	// originals holds the originals that EditDead has saved, so that ReadEdited can return them.
	originals []memoryOriginal

	// pauses holds the paused consumers.
	pauses pauses.Memory

	// observers names the consumers that run in this process, for which ForgetProcessed requires a pause.
	observers runningConsumers
}
