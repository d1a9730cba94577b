package console

import "fmt"

// runInBackground runs fn in a goroutine. It converts a panic, for example in a driver, to an error, because
// net/http recovers only panics in the handler's goroutine.
func runInBackground(fn func() error) <-chan error {
	result := make(chan error, 1)
	go func() {
		var err error
		defer func() {
			if p := recover(); p != nil {
				err = fmt.Errorf("panic: %v", p)
			}
			result <- err
		}()
		err = fn()
	}()

	return result
}
