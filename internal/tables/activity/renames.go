package activity

import (
	"context"
	"slices"
	"time"
)

// This file finds consumers that may have been renamed. Before its first heartbeat, a router compares its consumers
// with those of the processes that it replaces. If it has both lost and gained a consumer, it reports that once no
// live heartbeat lists the lost one.

const (
	// renameWatchLimit is how long a router waits for a lost consumer to stop. A process that outlasts it is taken for
	// a separate deployment instead of an old replica.
	renameWatchLimit = time.Hour
	// renameReadTimeout is short, because the read delays the next heartbeat.
	renameReadTimeout = 2 * time.Second
)

// A PossibleRename lists the consumers that a router has lost and gained in one deployment. Heartbeats store no topics,
// so they cannot show whether a new consumer continues the work of a lost one.
type PossibleRename struct {
	Disappeared, Appeared []string
}

func (p PossibleRename) found() bool { return len(p.Disappeared) > 0 && len(p.Appeared) > 0 }

// findPossibleRename compares own, the first heartbeat of a router, with the stored heartbeats, which are sorted newest
// first and do not list its consumers yet. formerNames maps a consumer to the former name whose inbox rows it still reads.
//
// A consumer has appeared if no heartbeat lists it. A consumer has disappeared if own lacks it, and all predecessors
// list it. If only some do, an earlier deployment has removed it, or it does not run in every replica.
func findPossibleRename(own Heartbeat, formerNames map[string]string, stored []Heartbeat) PossibleRename {
	predecessors := predecessorsOf(own, stored)
	mayBeIncomplete := len(stored) >= maxHeartbeatsRead
	if len(predecessors) == 0 || mayBeIncomplete {
		return PossibleRename{}
	}

	var rename PossibleRename
	continued := map[string]bool{}
	for _, name := range own.Consumers {
		continued[name] = true

		former, hasFormer := formerNames[name]
		if hasFormer {
			continued[former] = true
		}

		isKnown := anyLists(stored, name) || (hasFormer && anyLists(stored, former))
		if !isKnown {
			rename.Appeared = append(rename.Appeared, name)
		}
	}

	for _, name := range predecessors[0].Consumers {
		if !continued[name] && allList(predecessors, name) {
			rename.Disappeared = append(rename.Disappeared, name)
		}
	}

	if !rename.found() {
		return PossibleRename{}
	}
	return rename
}

// predecessorsOf returns the heartbeats of the processes that last ran the same router as own. They have its name, and
// share a consumer with it. The name alone is not enough, because it is empty by default.
//
// It omits those that had expired when the newest was written. They are retained for days, and show older deployments.
func predecessorsOf(own Heartbeat, stored []Heartbeat) (predecessors []Heartbeat) {
	for _, h := range stored {
		isSameRouter := h.Name == own.Name && slices.ContainsFunc(own.Consumers, h.lists)
		if !isSameRouter {
			continue
		}

		if len(predecessors) > 0 && h.Age-predecessors[0].Age >= HeartbeatExpiry {
			break
		}
		predecessors = append(predecessors, h)
	}

	return predecessors
}

// withoutRunning returns p without the disappeared consumers that a live heartbeat lists.
func (p PossibleRename) withoutRunning(stored []Heartbeat) PossibleRename {
	live := slices.DeleteFunc(slices.Clone(stored), func(h Heartbeat) bool { return !h.Live() })
	p.Disappeared = slices.DeleteFunc(slices.Clone(p.Disappeared), func(name string) bool { return anyLists(live, name) })

	return p
}

func (h Heartbeat) lists(consumer string) bool { return slices.Contains(h.Consumers, consumer) }

func anyLists(heartbeats []Heartbeat, consumer string) bool {
	return slices.ContainsFunc(heartbeats, func(h Heartbeat) bool { return h.lists(consumer) })
}

func allList(heartbeats []Heartbeat, consumer string) bool {
	return !slices.ContainsFunc(heartbeats, func(h Heartbeat) bool { return !h.lists(consumer) })
}

// renameWatch calls [Reporter.OnPossibleRename] at most once. It ignores failed reads, because the writes of the
// heartbeats log a failing database.
type renameWatch struct {
	reporter  Reporter
	table     *HeartbeatTable
	startedAt time.Time      // the end of the router's startup
	pending   PossibleRename // empty unless a report is waiting for the old replicas to stop
}

// begin looks for a possible rename. It must be called before own is written, which makes the new consumers known.
func (w *renameWatch) begin(ctx context.Context, own Heartbeat) {
	// A router needs one consumer to share with its predecessors, and another that is new.
	if w.reporter.OnPossibleRename == nil || len(own.Consumers) < 2 {
		return
	}

	stored, err := w.read(ctx)
	if err != nil {
		return
	}

	w.pending = findPossibleRename(own, w.reporter.FormerNames(), stored)
}

// check reports the pending rename if a disappeared consumer no longer runs anywhere. It runs no statement unless a
// rename is pending.
func (w *renameWatch) check(ctx context.Context) {
	// A consumer may be about to start, in another process or in a handler that is added after Run. It gets
	// HeartbeatExpiry to appear in a heartbeat.
	elapsed := time.Since(w.startedAt)
	if !w.pending.found() || elapsed < HeartbeatExpiry || elapsed > renameWatchLimit {
		return
	}

	stored, err := w.read(ctx)
	if err != nil {
		return
	}

	rename := w.pending.withoutRunning(stored)
	if rename.found() {
		w.pending = PossibleRename{}
		w.reporter.OnPossibleRename(rename)
	}
}

func (w *renameWatch) read(ctx context.Context) ([]Heartbeat, error) {
	var stored []Heartbeat
	err := callOrAbandon(ctx, renameReadTimeout, func(ctx context.Context) (err error) {
		stored, err = w.table.Read(ctx)
		return err
	})
	if err != nil {
		return nil, err // an abandoned call can still write stored
	}

	return stored, nil
}
