package outboxstore

// wakeSignal is a notification channel that buffers at most one signal.
type wakeSignal chan struct{}

func newWakeSignal() wakeSignal { return make(wakeSignal, 1) }

func (w wakeSignal) signal() {
	select {
	case w <- struct{}{}:
	default: // a signal is already buffered
	}
}

func (w wakeSignal) clear() {
	select {
	case <-w:
	default:
	}
}
