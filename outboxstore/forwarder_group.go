package outboxstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
)

// EachPublisher is a publisher that can publish several messages in one call and return a separate
// result for each. The publisher of package rabbitmq implements it.
//
// [Forwarder.Run] uses PublishEach for messages without an ordering key, which is cheaper than one
// Publish call per message.
type EachPublisher interface {
	message.Publisher
	// PublishEach publishes messages to topic. It returns one error per message, in the same order,
	// with nil for each message that was published.
	PublishEach(topic string, messages ...*message.Message) []error
}

// groupSize is the maximum number of rows in one call to an [EachPublisher].
const groupSize = 64

// entries splits claimed rows into entries for the worker queue. An entry contains the rows of one
// ordering key, a group of rows for an [EachPublisher], or a single row.
func (r *run) entries(items []*item) (entries [][]*item) {
	type kind struct{ ordering, topic string }
	growing := map[kind]int{} // index of the entry that is currently being filled
	for _, it := range items {
		k, most := kind{ordering: it.claimed.Envelope.OrderingKey}, len(items)
		if k.ordering == "" {
			k.topic, most = it.claimed.Envelope.Topic, 1
			if r.joins(it) {
				most = groupSize
			}
		}
		if at, found := growing[k]; found && len(entries[at]) < most {
			entries[at] = append(entries[at], it)
			continue
		}
		if most > 1 {
			growing[k] = len(entries)
		}
		entries = append(entries, []*item{it})
	}
	return r.cutLast(entries)
}

// cutLast moves rows that may be causing a broker outage to the end of the worker queue, so that
// other rows are published first. It selects the entries (lists of rows) whose first row has failed
// with [ErrUnavailable] at least twice. It merges them into one final entry, ordered from fewest to
// most failures.
func (r *run) cutLast(entries [][]*item) [][]*item {
	r.mu.Lock()
	defer r.mu.Unlock()
	penalty := func(entry []*item) int { return r.broker.Penalty(entry[0].claimed.Lease.Seq) }
	var last [][]*item
	entries = slices.DeleteFunc(entries, func(entry []*item) bool {
		if penalty(entry) == 0 {
			return false
		}
		last = append(last, entry)
		return true
	})
	if len(last) == 0 {
		return entries
	}
	slices.SortStableFunc(last, func(a, b []*item) int { return penalty(a) - penalty(b) })
	return append(entries, slices.Concat(last...))
}

// joins reports whether a row can share a PublishEach call with other rows. A row that is being
// retried cannot, unless only [ErrBusy] delayed it. The row may have made the publisher panic, and
// a panic in a shared call cannot be attributed to one row.
func (r *run) joins(it *item) bool {
	return r.f.each != nil && it.claimed.Fault == nil && r.f.breakers.OnlyDeferred(it.outageRow())
}

// group publishes rows of one topic with a single PublishEach call.
func (r *run) group(publishing context.Context, group []*item) {
	r.begin()
	defer r.end()
	if r.mustStop() || r.paused(group[0]) {
		r.giveBack(group)
		return
	}
	group = slices.DeleteFunc(group, func(it *item) bool {
		if r.deferLane([]*item{it}) {
			return true
		}
		if r.start(it) {
			return false
		}
		r.giveBack([]*item{it})
		return true
	})
	if len(group) == 0 {
		return
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(publishing))
	timer := time.AfterFunc(r.f.cfg.PublishTimeout, cancel)
	defer timer.Stop()
	defer context.AfterFunc(publishing, cancel)()
	messages := make([]*message.Message, len(group))
	ends := make([]func(outcome string, err error), len(group))
	for i, it := range group {
		c := it.claimed
		var own context.Context
		own, ends[i] = r.f.span(ctx, c)
		messages[i] = outgoing(own, c.Envelope)
	}
	ended := 0
	defer func() {
		for _, end := range ends[ended:] {
			end(outcomePanic, nil)
		}
	}()
	errs := r.f.each.PublishEach(group[0].claimed.Envelope.Topic, messages...)
	for i := range group {
		err := errNoAnswer
		if i < len(errs) {
			err = r.f.applyClassify(publishing, group[i].claimed, errs[i])
		}
		outcome := "published"
		if err != nil {
			outcome = "failed"
		}
		ends[i](outcome, err)
		ended++
		r.finish(publishing, group[i:i+1:i+1], err)
	}
}

// errNoAnswer is used for a message for which PublishEach returned no result.
var errNoAnswer = errors.New("outboxstore: PublishEach returned fewer results than messages")
