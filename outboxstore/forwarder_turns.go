package outboxstore

import "time"

// stalledAfter is the number of consecutive busy probes after which the rows of a topic take turns
// as the probe. Taking turns earlier would slow down a queue that is full but draining.
const stalledAfter = 3

// turns tracks which rows of a busy topic have failed with [ErrBusy], so that the other rows can be
// tried first. A topic can feed several queues, and the rows for a full queue must not use up every
// probe.
//
// A pass covers only the rows that were deferred before it began, so it ends even if new rows keep
// arriving.
type turns struct {
	newest  int64          // the highest Seq seen
	last    int64          // the highest Seq in this pass
	refused map[int64]bool // rows that failed with ErrBusy during this pass
	end     time.Time      // when every untried row of this pass will have been claimed again
}

// probed is called after a busy probe. It starts a new pass if no row is still waiting for its
// turn.
func (t *turns) probed() {
	if time.Now().After(t.end) || len(t.refused) >= maxWaited {
		t.last, t.refused = t.newest, map[int64]bool{}
	}
}

// delay records that a row will be claimed again within d. It reports whether the row has failed
// with [ErrBusy] during this pass.
func (t *turns) delay(seq int64, refused bool, d time.Duration) (hadTurn bool) {
	t.newest = max(t.newest, seq)
	if refused {
		t.refused[seq] = true
	}
	if end := time.Now().Add(d); seq <= t.last && !t.refused[seq] && end.After(t.end) {
		t.end = end
	}
	return t.refused[seq]
}
