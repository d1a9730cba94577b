package operator

import (
	"cmp"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/fingerprint"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// A Filter selects the messages that match every field that is set. [List.Filters] says which fields a list applies.
type Filter struct {
	// State names a list, such as "retrying". In an [Order], it narrows the action to the messages in that state, and
	// can be empty for [Order.Select].
	State string

	Consumer, Topic, Tenant string
	OrderingKey             string // only for the outbox's scans by number
	Error                   string // a substring of the last error
	Group                   string // the error pattern of a failure group

	MinAge time.Duration // how long ago the message must have died, finished or last failed
	Range  TimeRange
	After  Cursor // where the list continues; zero for its start

	skipsDueMessages bool // set for Retry, so that the scans omit messages that are already due
	storedOnly       bool // set for a search, which needs the contents of the messages
}

// forInboxStore returns f for the inbox store's lists, without the state, the time range and the cursor.
func (f Filter) forInboxStore() inboxstore.DeadFilter {
	return inboxstore.DeadFilter{
		Consumer: f.Consumer,
		Topic:    f.Topic,
		Tenant:   f.Tenant,
		Error:    f.Error,
		Group:    f.storedGroup(),
		Age:      f.MinAge,
	}
}

// forOutboxStore returns f for the outbox store's list, without the state, the time range and the cursor.
func (f Filter) forOutboxStore() outboxstore.Filter {
	return outboxstore.Filter{
		Topic:       f.Topic,
		Tenant:      f.Tenant,
		OrderingKey: f.OrderingKey,
		Error:       f.Error,
		Group:       f.storedGroup(),
		Age:         f.MinAge,
	}
}

// excludes reports whether the consumer, topic, tenant or error of f rules out r. It is for the queries that do not
// apply those filters.
func (f Filter) excludes(r Row) bool {
	otherConsumer := f.Consumer != "" && r.Consumer() != f.Consumer
	otherTopic := f.Topic != "" && r.TopicName() != f.Topic

	return otherConsumer || otherTopic || f.excludesTenant(r) || !strings.Contains(r.LastError, f.Error)
}

func (f Filter) excludesTenant(r Row) bool { return f.Tenant != "" && r.Tenant != f.Tenant }

func (f Filter) excludesGroup(r Row) bool {
	return f.Group != "" && !fingerprint.Matches(f.storedGroup(), r.LastError)
}

// storedGroup returns the pattern of f.Group as it is stored. If an operator gives up a message that has never failed,
// its error is displayed as another text, which users copy into the filter.
func (f Filter) storedGroup() string {
	if f.Group == msgstate.GivenUp {
		return msgstate.NeverFailedText
	}
	return f.Group
}

// errorSubstring returns the substring that a query looks for in a message's last error. It is f.Error if
// that is set. Otherwise it is the longest fixed text in f.Group, an error pattern with
// placeholders for numbers and IDs.
//
// The substring only narrows the query. [Box.Scan] compares the whole pattern afterward.
func (f Filter) errorSubstring() string { return cmp.Or(f.Error, fingerprint.Literal(f.storedGroup())) }
