package ambient

import (
	"sync"
	"sync/atomic"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// A call that has lost its context cannot reach the handler or callback that has made it. This file records such calls
// for their goroutine instead, where that handler or callback finds them.

var (
	// lastCallNumber numbers the recorded calls of the whole process. While it does not change, a Watch need not read
	// its goroutine's ID, which is costly.
	lastCallNumber atomic.Uint64
	// callsByGoroutine maps a goroutine's ID to its *recordedCalls, which only that goroutine uses.
	callsByGoroutine sync.Map
)

// recordedCalls describes the latest recorded calls of a goroutine. A number is 0 if there was no such call.
type recordedCalls struct {
	rejection       *Rejection
	rejectionNumber uint64
	dryRunNumber    uint64 // of a write that a dry run has let through

	// openCallbacks counts the callbacks that were running at the latest call, and have not ended since. The last of
	// them deletes the record.
	openCallbacks int
}

// recordsOfGoroutine returns the calling goroutine's record, for a call that is about to be added. It returns nil if
// the goroutine runs no handler or callback, because nothing would then read or delete the record.
func recordsOfGoroutine() *recordedCalls {
	openCallbacks := introspect.OpenCallbacks()
	if openCallbacks == 0 {
		return nil
	}

	goroutine, err := introspect.Goroutine()
	if err != nil { // a rejected call still returns its error
		return nil
	}

	found, _ := callsByGoroutine.LoadOrStore(goroutine, new(recordedCalls))
	calls := found.(*recordedCalls)
	calls.openCallbacks = openCallbacks
	return calls
}

// recordRejection records r for every handler and callback that this goroutine is running.
func recordRejection(r *Rejection) {
	if calls := recordsOfGoroutine(); calls != nil {
		calls.rejection = r
		calls.rejectionNumber = lastCallNumber.Add(1)
	}
}

// RecordDryRunCall records that the handlers and callbacks of this goroutine have written to the database of a dry run,
// without their context.
func RecordDryRunCall() {
	if calls := recordsOfGoroutine(); calls != nil {
		calls.dryRunNumber = lastCallNumber.Add(1)
	}
}

// A Watch finds the calls that the calling goroutine has recorded during one run of a handler or callback.
type Watch struct{ lastNumberBefore uint64 }

// StartWatch is called before the handler or callback.
func StartWatch() Watch { return Watch{lastNumberBefore: lastCallNumber.Load()} }

// Rejection returns the latest rejected call, or nil.
func (w Watch) Rejection() *Rejection {
	_, calls := w.find()
	return w.rejectionIn(calls)
}

// UsedDryRun reports whether [RecordDryRunCall] was called.
func (w Watch) UsedDryRun() bool {
	_, calls := w.find()
	return calls != nil && calls.dryRunNumber > w.lastNumberBefore
}

// End is like Rejection, and also frees the record if no enclosing callback needs it. It must be called exactly once
// for each callback that [introspect.OpenCallbacks] counts, even after a panic.
func (w Watch) End() *Rejection {
	goroutine, calls := w.find()
	if calls == nil {
		return nil
	}

	calls.openCallbacks--
	if calls.openCallbacks == 0 {
		callsByGoroutine.Delete(goroutine)
	}

	return w.rejectionIn(calls)
}

func (w Watch) rejectionIn(calls *recordedCalls) *Rejection {
	if calls == nil || calls.rejectionNumber <= w.lastNumberBefore {
		return nil
	}
	return calls.rejection
}

// find returns the goroutine's record, or nil if it has no call since the start of w.
func (w Watch) find() (goroutine uint64, calls *recordedCalls) {
	if lastCallNumber.Load() == w.lastNumberBefore {
		return 0, nil
	}

	goroutine, err := introspect.Goroutine()
	if err != nil {
		return 0, nil
	}

	found, ok := callsByGoroutine.Load(goroutine)
	if !ok {
		return 0, nil
	}

	calls = found.(*recordedCalls)
	if max(calls.rejectionNumber, calls.dryRunNumber) <= w.lastNumberBefore {
		return 0, nil
	}

	return goroutine, calls
}
