package console

import "fmt"

// runInBackground runs fn in a goroutine, and returns a channel that receives its result once. The channel is
// buffered, so the goroutine ends even if the caller has stopped waiting.
//
// A panic, for example in a driver, becomes an error. net/http recovers only panics in the handler's goroutine, so
// this one would otherwise crash the process.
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
