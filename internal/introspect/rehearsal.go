package introspect

// CallInRehearsal calls fn in a stack frame that [InRehearsal] recognizes.
//
//go:noinline
func CallInRehearsal(fn func()) { fn() }

var rehearsalFrame = returnAddressInPlain(CallInRehearsal)

// InRehearsal reports whether this goroutine is running a call of [CallInRehearsal]. Package routertest may end only
// such a goroutine, because it has started that goroutine itself.
func InRehearsal() bool {
	for frame := range returnAddresses {
		if frame == rehearsalFrame {
			return true
		}
	}

	return false
}
