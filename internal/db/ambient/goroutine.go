package ambient

import (
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// CheckRuntime returns an error if this release of Go does not reveal the ID of a goroutine. A session uses the IDs to
// make one goroutine wait while another has a savepoint open. Without them, the rollback of one goroutine could undo
// the writes of another, so an ambient database must not be used.
func CheckRuntime() error {
	if _, err := introspect.Goroutine(); err != nil {
		return fmt.Errorf("uow: %w; upgrade this library, or use an earlier release of Go", err)
	}
	return nil
}

// goroutineID returns the ID of the calling goroutine. It panics if the ID cannot be read, which the constructors of
// ambient databases rule out with [CheckRuntime].
func goroutineID() uint64 {
	id, err := introspect.Goroutine()
	if err != nil {
		panic(err)
	}
	return id
}
