package fingerprint

import (
	"cmp"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// Failure is one failed message.
type Failure struct {
	Consumer, Topic, MessageID, Error string
	Seq                               int64     // the row's number; 0 for a retrying inbox message
	Dead                              bool      // false if the message is still being retried
	First, Last                       time.Time // when the message first and last failed
}

// Groups summarizes failed messages for the lists of failures. It groups them by consumer and fingerprint, which is
// the error's text without its numbers and IDs; see [Text]. Outbox failures have no consumer, and are grouped by
// topic and fingerprint. The zero value is ready to use.
type Groups struct {
	groups             map[groupKey]*inbox.FailureGroup
	fingerprintByError map[string]string // caches the fingerprint of each error text
}

// groupKey identifies a group of failures. topic is set only for an outbox message, which has no consumer.
type groupKey struct{ consumer, topic, fingerprint string }

// Add counts a failure in its group, which it creates if necessary, and extends the group's time span to cover it.
func (g *Groups) Add(f Failure) {
	if g.groups == nil {
		g.groups = map[groupKey]*inbox.FailureGroup{}
		g.fingerprintByError = map[string]string{}
	}

	text, known := g.fingerprintByError[f.Error]
	if !known {
		text = Text(f.Error)
		g.fingerprintByError[f.Error] = text
	}

	key := groupKey{consumer: f.Consumer, fingerprint: text}
	if f.Consumer == "" { // an outbox message
		key.topic = f.Topic
	}

	entry := g.groups[key]
	if entry == nil {
		entry = &inbox.FailureGroup{Consumer: f.Consumer, Topic: key.topic, Error: text, First: f.First}
		g.groups[key] = entry
	}

	if f.Dead {
		entry.Dead++
	} else {
		entry.Failing++
	}

	if f.First.Before(entry.First) {
		entry.First = f.First
	}

	// The group shows its latest failure as the example.
	if !f.Last.Before(entry.Last) {
		entry.Last = f.Last
		entry.MessageID = f.MessageID
		entry.Seq = f.Seq
		entry.LastError = f.Error
	}
}

// All returns the groups, largest first.
func (g *Groups) All() []inbox.FailureGroup {
	all := make([]inbox.FailureGroup, 0, len(g.groups))
	for _, entry := range g.groups {
		all = append(all, *entry)
	}
	sortLargestFirst(all)
	return all
}

// Join returns the groups of a and b in one list, largest first. It does not combine groups, so a and b must have
// none in common, as is the case for the inbox and the outbox.
func Join(a, b inbox.Failures) inbox.Failures {
	all := inbox.Failures{
		Groups:      slices.Concat(a.Groups, b.Groups),
		MoreDead:    a.MoreDead || b.MoreDead,
		MoreFailing: a.MoreFailing || b.MoreFailing,
	}
	sortLargestFirst(all.Groups)
	return all
}

// sortLargestFirst sorts groups by their number of messages, and then by their latest failure, newest first. The
// remaining comparisons break ties, because the groups come from a map in random order.
func sortLargestFirst(groups []inbox.FailureGroup) {
	slices.SortFunc(groups, func(a, b inbox.FailureGroup) int {
		return cmp.Or(
			cmp.Compare(b.Dead+b.Failing, a.Dead+a.Failing),
			b.Last.Compare(a.Last),
			cmp.Compare(a.Consumer, b.Consumer),
			cmp.Compare(a.Topic, b.Topic),
			cmp.Compare(a.Error, b.Error),
		)
	})
}
