package outboxstore

// wakeSignal is a notification channel that buffers at most one signal.
type wakeSignal chan struct{}

func newWakeSignal() wakeSignal { return make(wakeSignal, 1) }

// signal wakes the receiver. It never blocks.
func (w wakeSignal) signal() {
	select {
	case w <- struct{}{}:
	default: // a signal is already buffered
	}
}

// clear discards a buffered signal.
func (w wakeSignal) clear() {
	select {
	case <-w:
	default:
	}
}
