package outboxstore

// wakeSignal is a channel that tells one goroutine to check for work. It buffers one signal, so a signal that is sent
// while the receiver is busy is not lost. Further signals merge with it, because one check covers them all.
type wakeSignal chan struct{}

func newWakeSignal() wakeSignal { return make(wakeSignal, 1) }

// signal wakes the receiver. It never blocks.
func (w wakeSignal) signal() {
	select {
	case w <- struct{}{}:
	default: // a signal is already buffered
	}
}
