package outboxstore

import "time"

// stalledAfter is the number of consecutive refused probes after which the rows of a topic take turns.
// Taking turns earlier would slow down a queue that is full but draining.
const stalledAfter = 3

// turns tracks which rows of a busy topic were refused, so that the others can be tried first. A topic can feed several
// queues, and the rows for a full queue must not take every probe.
//
// A pass covers the rows that were waiting when it began, so it ends even if new rows keep arriving.
type turns struct {
	newest  int64          // the highest row number seen
	last    int64          // the highest row number in this pass
	refused map[int64]bool // during this pass
	end     time.Time      // by then, every untried row of this pass has been claimed again
}

// probed starts a new pass if no row is waiting for its turn.
func (t *turns) probed() {
	if time.Now().After(t.end) || len(t.refused) >= maxWaited {
		t.last, t.refused = t.newest, map[int64]bool{}
	}
}

// delay records that a row will be claimed again within d, and reports whether it was refused during this pass.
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
