package ordering

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/internal/ctxvalue"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// [inboxstore.protocol.Behind] checks whether a broker's message must wait behind a stored message with its ordering key. Concurrent
// calls share one read-only query, in the manner of a group commit. Calls that arrive while a query runs wait for the
// next query, so no call uses a result that predates it.
//
// The shared query only rules stored messages out. If it finds a row for a call, or if it fails, is
// canceled or stalls, that call runs its own statements.

// lookupStallTimeout is how long a query can delay other calls. Its connection may be half-open.
const lookupStallTimeout = time.Second

// lookupCall lists the ordering keys and the message ID whose rows can affect one call of Behind. Unused
// fields are empty.
type lookupCall struct {
	keys [4]string // the message's ordering key, the topic's key, and the two delivery.RecordKeys
	id   string    // set only if the message's own stored row matters
}

// newLookupCall returns what the shared query must search for on behalf of p. ok is false if the call cannot use that
// query.
func newLookupCall(p *delivery.Postponed, details *delivery.Details) (l lookupCall, ok bool) {
	queueing := details.Queueing
	hasTopicKey := details.TopicKey != "" && details.TopicKey == p.OrderingKey

	// The shared query cannot rule anything out for these calls. With AlwaysStore, the message is stored in any
	// case. With AckIfStored, the call checks its stored row itself. The topic's key orders a whole topic, so a row
	// with any other key also affects a message that has it.
	if queueing.AlwaysStore || queueing.AckIfStored || hasTopicKey {
		return l, false
	}

	l.keys = [...]string{p.OrderingKey, details.TopicKey, details.RecordKeys.Record, details.RecordKeys.Partition}
	if queueing.AckIfStoredUnchanged {
		l.id = p.Key.MessageID
	}

	// The keys and IDs are passed as JSON. The encoding would alter invalid text, or the database would reject the
	// whole query.
	invalid := func(text string) bool { return inbox.TextFault(text, inbox.MaxID) != "" }
	return l, !invalid(l.id) && !slices.ContainsFunc(l.keys[:], invalid)
}

// lookupResult holds the ordering keys and message IDs that have rows.
type lookupResult struct{ keys, ids map[string]bool }

// rulesOut reports whether l is known to have no rows. r is nil if the query has not succeeded.
func (r *lookupResult) rulesOut(l lookupCall) bool {
	if r == nil {
		return false
	}

	hasRows := func(key string) bool { return r.keys[key] }
	return !r.ids[l.id] && !slices.ContainsFunc(l.keys[:], hasRows)
}

// findLaneShared returns the ID of the first stored message that p must wait for, or "". unaffected is set if the
// shared query has ruled out all rows that can affect the message, including its own stored copy. Otherwise the
// answer comes from findLane, which can change the ordering keys of p and of stored messages.
func (s *Keeper) findLaneShared(
	ctx context.Context,
	p *delivery.Postponed,
	details *delivery.Details,
) (head string, unaffected bool, err error) {
	var lane delivery.Lane
	d := delivery.FromContext(ctx)
	call, canShare := newLookupCall(p, details)

	// Outside a router, the context of each call may select another database.
	inRouter := d != nil && d.Handler != nil && d.Subscription != nil
	if canShare && inRouter {
		g, first := s.lookups.join(lookupScope{handler: d.Handler, consumer: p.Key.Consumer}, call)
		if first {
			// The first caller runs the query for the whole group. If no other call has joined and only ordering
			// keys matter, it calls findLane instead, which also takes one query and gives the complete answer.
			ranFindLane := false
			s.lookups.run(ctx, g, func() *lookupResult {
				if len(g.calls) > 1 {
					// A pool's hooks can read the context's values, so those of one message could restrict the
					// connection to its tenant's rows. The group's query therefore uses the subscription's values, as
					// the claims of the handler's retries do.
					return s.findStored(ctxvalue.WithValuesOf(ctx, d.Subscription), g)
				}

				if call.id != "" {
					// findLane does not search for the message's own row.
					return s.findStored(ctx, g)
				}

				lane, err = s.findLane(ctx, p, *details)
				ranFindLane = true
				return nil
			})

			if ranFindLane {
				return lane.FirstMessageID, false, err
			}
		}

		if !g.wait(ctx) {
			return "", false, ctx.Err()
		}
		if g.result.rulesOut(call) {
			return "", true, nil
		}
	}

	lane, err = s.findLane(ctx, p, *details)
	return lane.FirstMessageID, false, err
}

// findStored runs the shared query. It searches both queues of the consumer for unfinished rows with the ordering keys
// of g.calls, and for rows with their message IDs. It returns nil on failure, and leaves it to each call's own
// statements to report an error.
func (s *Keeper) findStored(ctx context.Context, g *lookupGroup) *lookupResult {
	keys := make([]string, 0, 2*len(g.calls))
	ids := make([]string, 0, len(g.calls))
	listed := make(map[string]bool, len(g.calls))
	for _, l := range g.calls {
		for _, key := range l.keys {
			if key != "" && !listed[key] {
				keys = append(keys, key)
				listed[key] = true
			}
		}

		if l.id != "" {
			ids = append(ids, l.id)
		}
	}

	result := &lookupResult{keys: map[string]bool{}, ids: map[string]bool{}}
	add := func(scan sqlrun.Scan) error {
		// A result row has a position in keys or in ids, counted from 1. Its other column is 0.
		var keyPos, idPos int
		if err := scan(&keyPos, &idPos); err != nil {
			return err
		}

		switch {
		case keyPos > 0 && keyPos <= len(keys):
			result.keys[keys[keyPos-1]] = true
		case idPos > 0 && idPos <= len(ids):
			result.ids[ids[idPos-1]] = true
		default:
			return fmt.Errorf("find_stored_keys_and_ids returned the invalid positions %d and %d", keyPos, idPos)
		}

		return nil
	}

	// The first two arguments name the queues. The queue of accepted messages has the consumer's name.
	args := []any{rowformat.RetryQueue(g.scope.consumer), g.scope.consumer, sqlrun.JSON(keys), sqlrun.JSON(ids)}

	// If RetryInTx repeats the read, the rows of the failed read stay in result. That is safe, because an extra entry
	// only makes a call run its own statements.
	err := s.db.EachWithoutTx(ctx, "find_stored_keys_and_ids", args, add)
	err = s.db.RetryInTx(sqlrun.IfRetryable, err, func() error {
		return s.db.InReadTx(ctx, func(ctx context.Context) error { return s.db.Each(ctx, "find_stored_keys_and_ids", args, add) })
	})
	if err != nil {
		return nil
	}

	return result
}

// summaryLimit is the LIMIT of summarize_stored.
const summaryLimit = 100

// The kinds of rows that summarize_stored returns.
const (
	summaryKeys = 1 // an ordering key
	summaryIDs  = 2 // a message ID
)

// Summarize implements [delivery.OrderingLookup]. It lists the ordering keys and message IDs that have stored rows, and
// returns the zero Summary on failure. ctx belongs to a router's delivery.
//
// The stages use the result to rule out stored messages for many waiting deliveries, without a query for each.
func (s *Keeper) Summarize(ctx context.Context, consumer string) (summary delivery.Summary) {
	// The result serves many messages, so a pool's hooks must not see the context values of one, such as its tenant.
	ctx = ctxvalue.WithValuesOf(ctx, delivery.FromContext(ctx).Subscription)
	listed := map[int][]string{}

	err := s.db.EachWithoutTx(ctx, "summarize_stored", []any{rowformat.RetryQueue(consumer), consumer}, func(scan sqlrun.Scan) error {
		var kind int
		var text string
		err := scan(&kind, &text)
		listed[kind] = append(listed[kind], text)
		return err
	})
	if err != nil {
		return summary
	}

	return delivery.Summary{Keys: completeSet(listed[summaryKeys]), IDs: completeSet(listed[summaryIDs])}
}

// completeSet returns texts as a set, or nil if the statement's limit may have cut the list short.
func completeSet(texts []string) map[string]bool {
	if len(texts) >= summaryLimit {
		return nil
	}
	set := make(map[string]bool, len(texts))
	for _, text := range texts {
		set[text] = true
	}
	return set
}

// lookupScope identifies the calls that can share a query.
type lookupScope struct {
	handler  any // identifies the router's handler; see delivery.Route
	consumer string
}

// lookupGroups runs one query at a time for each scope. The zero value is ready to use.
type lookupGroups struct {
	mu     sync.Mutex
	newest map[lookupScope]*lookupGroup // only unfinished groups
}

// lookupGroup holds the calls that share one query.
type lookupGroup struct {
	scope    lookupScope
	previous *lookupGroup // runs first; may be nil
	calls    []lookupCall // read-only once started is set
	started  bool
	finished bool
	result   *lookupResult // read-only once done is closed
	done     chan struct{}
}

// join adds a call to a group whose query has not started. The first caller must run that group.
func (gs *lookupGroups) join(scope lookupScope, l lookupCall) (g *lookupGroup, first bool) {
	gs.mu.Lock()
	defer gs.mu.Unlock()

	g = gs.newest[scope]
	if g == nil || g.started || len(g.calls) == dedup.MaxBatch {
		if gs.newest == nil {
			gs.newest = map[lookupScope]*lookupGroup{}
		}
		g = &lookupGroup{scope: scope, previous: g, done: make(chan struct{})}
		gs.newest[scope] = g
	}

	g.calls = append(g.calls, l)
	return g, len(g.calls) == 1
}

// run calls query after the previous group has finished, unless ctx is canceled first. It always
// finishes g, even if the driver panics.
func (gs *lookupGroups) run(ctx context.Context, g *lookupGroup, query func() *lookupResult) {
	var result *lookupResult
	defer func() { gs.finish(g, result) }()

	if g.previous != nil && !g.previous.wait(ctx) {
		return
	}

	// Let other goroutines run, so that deliveries that have already started can join the group. Stop when a yield
	// adds no call. join limits the group to dedup.MaxBatch calls, so the loop ends.
	gs.mu.Lock()
	for joined := 0; joined < len(g.calls); {
		joined = len(g.calls)
		gs.mu.Unlock()
		runtime.Gosched()
		gs.mu.Lock()
	}

	g.started = true
	g.previous = nil // otherwise each group would retain all earlier ones
	gs.mu.Unlock()

	// If the query stalls, release the waiting calls without a result. Each then runs its own statements.
	stalled := time.AfterFunc(lookupStallTimeout, func() { gs.finish(g, nil) })
	defer stalled.Stop()

	result = query()
}

// finish releases the calls of g and the next group. Further calls have no effect.
func (gs *lookupGroups) finish(g *lookupGroup, result *lookupResult) {
	gs.mu.Lock()
	defer gs.mu.Unlock()

	if g.finished {
		return
	}
	if gs.newest[g.scope] == g {
		delete(gs.newest, g.scope)
	}

	g.finished = true
	g.result = result
	close(g.done)
}

// wait returns false if ctx is canceled before g has finished.
func (g *lookupGroup) wait(ctx context.Context) bool {
	select {
	case <-g.done:
		return true
	case <-ctx.Done():
		return false
	}
}
