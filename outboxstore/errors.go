package outboxstore

import (
	"errors"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
)

// Errors returned when appending messages.
var (
	// ErrInvalid is returned for an envelope that cannot be stored, for example because its topic
	// is empty or its payload is too large. Nothing has been written, and the transaction remains
	// usable.
	//
	// A missing or invalid message ID is reported as [inbox.ErrNoMessageID] or
	// [inbox.ErrInvalidMessageID] instead.
	ErrInvalid = errors.New("outboxstore: the envelope is invalid")
	// ErrConflict is returned when a message was not stored, and is not a duplicate either. That is
	// the case if the outbox already contains any of these:
	//
	//   - a message with the same topic and ID, but another payload, metadata entry "name", tenant or
	//     idempotency key, unless both messages have the same tenant and idempotency key
	//   - a message with the same tenant and idempotency key but a different topic
	//   - a canceled message with the same topic and ID, or the same tenant and idempotency key
	//
	// The call's other messages are stored. The Append methods return their results with this error,
	// and [Result.Conflict] marks its causes. The inbox's Accept methods and publisher return it too.
	ErrConflict = errors.New("outboxstore: the outbox contains a different message with the same ID or idempotency key")
)

// Errors returned by lease operations.
var (
	// ErrLeaseLost is returned when the caller no longer holds the lease on some of the given rows,
	// for example because the lease expired and the row was claimed again. The other rows were
	// updated. The error is a [*LeaseLostError].
	ErrLeaseLost = errors.New("outboxstore: the lease was lost")
)

// LeaseLostError lists the rows that an operation skipped because the caller had lost their leases.
// It wraps [ErrLeaseLost].
type LeaseLostError struct {
	// Op is the operation: "complete", "release", "renew" or "reject".
	Op string
	// Asked is the number of leases passed to the operation. Lost lists the leases whose rows were
	// not updated.
	Asked int
	Lost  []Lease
}

// Error names the operation and the number of skipped rows. It lists only the first few sequence numbers, because an
// operation can cover a whole claim.
func (e *LeaseLostError) Error() string {
	lost := queue.LostLeasesError{Op: e.Op, Asked: e.Asked, Leases: convertLeases[queue.Lease](e.Lost)}
	return "outboxstore: " + lost.Error()
}

// Unwrap returns [ErrLeaseLost].
func (e *LeaseLostError) Unwrap() error { return ErrLeaseLost }

// publicLeaseError converts a [*queue.LostLeasesError] to a [*LeaseLostError]. It returns any other error unchanged.
func publicLeaseError(err error) error {
	if err == nil { // lost would be allocated in vain
		return nil
	}

	var lost *queue.LostLeasesError
	if !errors.As(err, &lost) {
		return err
	}
	return &LeaseLostError{Op: lost.Op, Asked: lost.Asked, Lost: convertLeases[Lease](lost.Leases)}
}

// wrap adds the operation to err, unless err is nil.
func wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("outboxstore: %s: %w", op, err)
}
