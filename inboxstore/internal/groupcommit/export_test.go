package groupcommit

// The limits of a writer.
const (
	MaxRunning = maxRunning
	MaxWait    = maxWait
	MaxSize    = maxSize
)

// IsIdle reports whether w has forgotten all of its writes.
func (w *Writer[T]) IsIdle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.lines) == 0
}
