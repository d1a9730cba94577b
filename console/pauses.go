package console

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
)

// pausesView holds the pauses of the inbox or the outbox. The overview shows each with its user,
// start, end and reason. Lists and message pages show those that apply to them. A pause made by another
// process appears after at most cacheIntervals.detailsTTL.
type pausesView struct {
	List   []inbox.Pause
	Unread bool // the query failed or timed out.

	readAt     time.Time
	expires    time.Time
	generation int // the sampler's generation before the query
}

// Of returns the pause with exactly this name, or nil.
func (v pausesView) Of(name string) *inbox.Pause {
	if i := slices.IndexFunc(v.List, func(p inbox.Pause) bool { return p.Name == name }); i >= 0 {
		return &v.List[i]
	}
	return nil
}

// pausesCache holds the last result for each box.
type pausesCache struct {
	semaphore chan struct{} // guards views; unlike a mutex, it lets a canceled request stop waiting
	views     map[*box]pausesView
}

func newPausesCache() *pausesCache {
	return &pausesCache{semaphore: make(chan struct{}, 1), views: map[*box]pausesView{}}
}

// readPauses returns the pauses of b from the cache, which it refreshes if necessary. b is nil if that box is not
// configured, and then has no pauses.
//
// A page is useful without the pauses, so a failed query is logged and reported as Unread. That result is not cached,
// so the next request queries again. Only a setup error is returned.
func (c *console) readPauses(ctx context.Context, b *box) (pausesView, error) {
	if b == nil {
		return pausesView{}, nil
	}

	select {
	case c.pauses.semaphore <- struct{}{}:
		defer func() { <-c.pauses.semaphore }()
	case <-ctx.Done():
		return pausesView{Unread: true}, nil
	}

	// Each change that a user makes in this console increments the generation of the sampler, which caches the message
	// counts. A cached view is valid only for the generation at which it was read, so a user sees a new pause
	// immediately.
	_, generation := c.sampler.snapshot()
	if cached := c.pauses.views[b]; cached.generation == generation && time.Now().Before(cached.expires) {
		return cached, nil
	}

	list, err := c.storeOf(b).Pauses(ctx)
	if err != nil {
		return pausesView{Unread: true}, c.failOrLog(ctx, err)
	}

	v := pausesView{
		List:       list,
		readAt:     time.Now(),
		expires:    time.Now().Add(c.intervals.detailsTTL),
		generation: generation,
	}

	// A pause must disappear at its end. That time is on the database's clock, so the console cannot compute it.
	if slices.ContainsFunc(list, func(p inbox.Pause) bool { return !p.Until.IsZero() }) {
		v.expires = time.Now().Add(pauses.MaxAge)
	}

	c.pauses.views[b] = v
	return v, nil
}

// pausesAffecting returns the pauses of b that can apply to messages with this consumer and topic. The inbox is
// paused by consumer and the outbox by topic, so only one of the two is compared. If that one is empty, as for an
// unfiltered list, every pause of b is returned.
func (c *console) pausesAffecting(ctx context.Context, b *box, consumer, topic string) ([]inbox.Pause, error) {
	paused, err := c.readPauses(ctx, b)
	if err != nil {
		return nil, err
	}

	all := slices.Clone(paused.List) // the cache shares the array
	affecting := slices.DeleteFunc(all, func(p inbox.Pause) bool {
		if b == c.inbox {
			return consumer != "" && consumer != p.Name
		}

		// An outbox pause can name several topics by a prefix, such as "orders.*".
		return topic != "" && !storage.OnlyTopics(p.Name).Selects(topic)
	})
	return affecting, nil
}

// withPausedConsumers returns all, plus an entry for each paused consumer that has no messages.
//
// Without the entry, the overview would have no row for that consumer.
func withPausedConsumers(all []messageCounts, paused pausesView) []messageCounts {
	all = slices.Clip(all) // the sampler shares the array
	for _, p := range paused.List {
		if !slices.ContainsFunc(all, func(s messageCounts) bool { return s.Consumer == p.Name }) {
			all = append(all, messageCounts{Consumer: p.Name})
		}
	}
	return all
}
