package pipeline

type (
	// handlerStackReserve is the goroutine stack space that handling a message needs, including the calls into
	// the database driver. The runtime rounds the stack up to 16 KiB.
	handlerStackReserve [9 << 10]byte
	// sharedTxStackReserve is enough for a message whose handler runs in the goroutine of a shared transaction,
	// unless the application has middlewares. The stack then has 8 KiB.
	sharedTxStackReserve [4 << 10]byte
)

// growStack grows the stack in one step while it is shallow. Watermill starts a goroutine for each
// message, and copying its stack at every doubling is expensive; tests/bench/README.md has the measurement.
// For the same reason, the stages keep their rare cases in separate functions, whose large frames are not on
// the stack while the handler runs. TestDeliveryFitsItsStackReserve checks both sizes.
//
// Entering the function reserves the array, whichever branch runs. Callers always pass false, so that the array is not
// also cleared. The parameter exists only to keep the compiler from removing the array.
//
//go:noinline
func growStack[Room handlerStackReserve | sharedTxStackReserve](use bool) byte {
	if !use {
		return 0
	}

	var room Room
	return touch(&room[0])
}

// touch uses the array of growStack, so that the compiler does not optimize it away.
//
//go:noinline
func touch(room *byte) byte { return *room }
