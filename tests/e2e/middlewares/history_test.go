//go:build extended

package middlewares_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

type kind string

const (
	stepBegan   kind = "step"
	entered     kind = "entered the middlewares"
	started     kind = "started the handler"
	wrongInput  kind = "reached the handler with the wrong input"
	charged     kind = "was charged"
	skipped     kind = "passed the middlewares and succeeded without the handler"
	stopped     kind = "passed the middlewares and was interrupted before the handler"
	aborted     kind = "passed the middlewares and failed before the handler"
	succeeded   kind = "was reported as a success" // to an observer, although no inner middleware dropped it
	dropped     kind = "was dropped"               // by the middleware in the note
	failed      kind = "failed"                    // as the outermost observer sees it
	rejected    kind = "was rejected by a middleware"
	interrupted kind = "was interrupted"
	audited     kind = "was audited"
	unaudited   kind = "could not be audited"
	blobMissing kind = "had no blob"
	died        kind = "became dead"
	refunded    kind = "was refunded"
	replayed    kind = "was replayed"
)

// event is an entry of the history. Goroutines can record simultaneous events in any order, so the rules compare
// virtual times instead of positions.
type event struct {
	at        time.Duration
	kind      kind
	order, id string
	note      string
}

func (e event) String() string {
	if e.kind == stepBegan {
		return fmt.Sprintf("%v: --- %s %s", e.at, e.note, e.id)
	}
	return strings.TrimSuffix(fmt.Sprintf("%v: %s of order %s %s: %.200s", e.at, e.id, e.order, e.kind, e.note), ": ")
}

type history []event

func (h history) where(match func(event) bool) history {
	return slices.DeleteFunc(slices.Clone(h), func(e event) bool { return !match(e) })
}

func (h history) of(kinds ...kind) history {
	return h.where(func(e event) bool { return slices.Contains(kinds, e.kind) })
}

func (h history) steps(ops ...operation) history {
	return h.where(func(e event) bool { return e.kind == stepBegan && slices.Contains(ops, operation(e.note)) })
}

func (h history) noting(text string) history {
	return h.where(func(e event) bool { return strings.Contains(e.note, text) })
}

func (h history) sameOrder(as event) history {
	return h.where(func(e event) bool { return e.order == as.order })
}

func (h history) sameID(as event) history {
	return h.where(func(e event) bool { return e.id == as.id })
}

// before excludes simultaneous events, and until includes them.
func (h history) before(t event) history { return h.where(func(e event) bool { return e.at < t.at }) }
func (h history) until(t event) history  { return h.where(func(e event) bool { return e.at <= t.at }) }

// since includes simultaneous events.
func (h history) since(t event) history { return h.where(func(e event) bool { return e.at >= t.at }) }

func (h history) exists() bool { return len(h) > 0 }

// pausedAt reports whether a pause was in effect for all replicas at the time of e.
func (h history) pausedAt(e event) bool {
	changes := h.steps(pause, resume).until(e)
	if !changes.exists() {
		return false
	}
	last := changes[len(changes)-1]
	return last.note == string(pause) && e.at-last.at > pauseLimit
}

// compensatedAt reports whether the order of e has been refunded, and the refunded message has not been replayed since.
func (h history) compensatedAt(e event) bool {
	return h.of(refunded).sameOrder(e).until(e).any(func(refund event) bool {
		return !h.of(replayed).sameID(refund).since(refund).until(e).exists()
	})
}

// skippedAsCompensated returns the runs that the inbox has skipped as duplicates of a refunded message.
func (h history) skippedAsCompensated() history {
	return h.of(stopped).noting("this duplicate is skipped")
}

func (h history) String() string {
	var lines strings.Builder
	for _, e := range h {
		fmt.Fprintln(&lines, e)
	}
	return lines.String()
}

// recorder builds a history.
type recorder struct {
	began time.Time
	runs  sync.Map // the current run of each message, by runKey

	mu     sync.Mutex
	events history
}

func (r *recorder) record(k kind, metadata map[string]string, note string) {
	r.recordAt(time.Now(), k, metadata, note)
}

func (r *recorder) recordAt(at time.Time, k kind, metadata map[string]string, note string) {
	r.mu.Lock()
	defer r.mu.Unlock()

	// The time of a death comes from the database, which stores microseconds.
	elapsed := at.Sub(r.began).Truncate(time.Microsecond)
	e := event{at: elapsed, kind: k, order: metadata["order"], id: metadata["id"], note: note}
	if k == stepBegan || len(r.events) == 0 || r.events[len(r.events)-1] != e { // all observers report one success
		r.events = append(r.events, e)
	}
}

func (r *recorder) history() history {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.events)
}
