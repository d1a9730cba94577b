package ambient

import (
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/base/introspect"
)

// CheckRuntime returns an error if goroutines cannot be told apart. Their savepoints would not wait for each other.
func CheckRuntime() error {
	if _, err := introspect.Goroutine(); err != nil {
		return fmt.Errorf("uow: %w; upgrade this library, or use an earlier release of Go", err)
	}
	return nil
}

// goroutineID requires a successful call of [CheckRuntime].
func goroutineID() uint64 {
	id, err := introspect.Goroutine()
	if err != nil {
		panic(err)
	}
	return id
}
