package outboxstore

import (
	"errors"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// TopicFilter selects the topics that a forwarder publishes; see [ForwarderConfig.Topics]. Create
// it with [OnlyTopics] or [ExceptTopics]. The zero value selects every topic.
//
// A name in a filter matches a topic exactly and case-sensitively. A name that ends in "*" matches
// every topic that starts with the text before the "*". [NewForwarder] rejects an empty name, a
// name that is not a valid topic, and a "*" in any other position.
//
// A filter applies only to publishing. [Store.Stats] and the backlog gauges count all topics, so
// use [Store.List] to inspect one. When a forwarder finishes a message, the other forwarders of the
// same store continue with its ordering key immediately. Those in other processes continue at their
// next poll.
type TopicFilter storage.TopicFilter

// OnlyTopics returns a filter that selects only the named topics. It requires at least one name.
func OnlyTopics(names ...string) TopicFilter { return TopicFilter(storage.OnlyTopics(names...)) }

// ExceptTopics returns a filter that selects every topic except the named ones.
func ExceptTopics(names ...string) TopicFilter { return TopicFilter(storage.ExceptTopics(names...)) }

// filter converts f to the internal type, whose methods are not part of the public API.
func (f TopicFilter) filter() storage.TopicFilter { return storage.TopicFilter(f) }

var errDialectCannotFilter = errors.New("outboxstore: ForwarderConfig.Topics and router.Config.Routes require the statements " +
	"claim_topics, claimable_keys and clock, but the custom SQL dialect lacks them; copy them and their parts from a built-in dialect")

// checkFilterSupport returns an error if the SQL dialect of source cannot filter by topic. It
// cannot tell whether a custom Source filters, so [forwarderSession.claim] checks every claimed row.
func checkFilterSupport(source Source) error {
	s, ok := source.(interface{ UnitOfWork() *uow.UnitOfWork }) // also matches a wrapped store
	if !ok {
		return nil
	}

	// Memory filters in Go, whichever dialect its unit of work has.
	if _, isMemory := source.(*Memory); isMemory {
		return nil
	}

	if s.UnitOfWork().Validate() != nil {
		return nil // the source's own validation reports that error
	}

	// Load the dialect's statements, to see whether it has those that filter. This does not query the database.
	db := sqlrun.New(s.UnitOfWork(), "outbox.sql")
	if db.Err() == nil && !canFilter(db) { // the source's own validation reports a dialect that does not load
		return errDialectCannotFilter
	}

	return nil
}

// usesFilter reports whether the forwarder claims with a topic filter. f.topicPauses.latest holds the latest such
// filter, which combines ForwarderConfig.Topics with the paused topics.
func (f *Forwarder) usesFilter() bool { return !f.topicPauses.latest.Load().filter.SelectsAll() }

// orderingKeysIfFiltered returns the ordering keys of the rows whose leases are about to end by a completion, rejection
// or release. It returns nil if the forwarder has no topic filter.
//
// With a filter, the store's search for keys with claimable rows is slow. The caller therefore passes these keys to the
// store, whose next claim looks up their next rows directly.
func (s *forwarderSession) orderingKeysIfFiltered(leases []Lease) []string {
	if !s.f.usesFilter() {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	var keys []string
	for _, l := range leases {
		if row := s.leased[l.Seq]; row != nil && row.claimed.Envelope.OrderingKey != "" {
			keys = append(keys, row.claimed.Envelope.OrderingKey)
		}
	}

	return keys
}

// warnOfIgnoredFilter logs, at most once a minute, that the source has returned a row of an excluded topic. The caller
// must hold s.mu.
func (s *forwarderSession) warnOfIgnoredFilter(topic string) {
	if time.Since(s.ignoredFilterLoggedAt) >= time.Minute {
		s.ignoredFilterLoggedAt = time.Now()
		logFilterIgnored.Log(s.f.cfg.Logger, watermill.LogFields{"topic": topic})
	}
}
