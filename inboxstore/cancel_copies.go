package inboxstore

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/rowformat"
)

// copies holds one consumer's rows of one message, as Cancel, Reschedule and Erase read them.
type copies struct {
	consumer, id    string
	now             time.Time
	ledger, failure *fact   // the inbox row and the failure count, or nil
	stored          []*fact // the rows of both queues, and the originals of edits
	all             facts   // the message's rows for all consumers
	renames         renameTimes
}

func (rows facts) copiesOf(consumer, id string, renames renameTimes) *copies {
	c := &copies{consumer: consumer, id: id, all: rows, renames: renames}
	for i := range rows {
		f := &rows[i]
		switch c.now = f.Now; {
		case f.Consumer != consumer:
		case f.table == "taken":
			c.ledger = f
		case f.table == "failed":
			c.failure = f
		default:
			c.stored = append(c.stored, f)
		}
	}
	return c
}

// queued returns the rows of the main queue and the retry queue.
func (c *copies) queued() []*fact {
	return slices.DeleteFunc(slices.Clone(c.stored), func(f *fact) bool { return f.copied })
}

// current returns the queued row that represents the message, or nil. The other row, if there is
// one, is redundant or left over from an earlier delivery.
func (c *copies) current() (row *fact) {
	for _, f := range c.queued() {
		switch retry := rowformat.IsRetryQueue(f.queue); {
		case !retry && (f.state == recordPending || f.state == recordLeased):
			return f
		case retry, row == nil:
			row = f
		}
	}
	return row
}

// state returns the state of the message, or "" if the consumer has no record of it.
func (c *copies) state() inbox.State {
	has := func(consumer string, state inbox.State) bool {
		return slices.ContainsFunc(c.all.findings(consumer), func(f inbox.Finding) bool { return f.State == state })
	}
	for _, f := range c.all {
		if f.table == "taken" && c.renames.isFormer(c.consumer, f) && has(f.Consumer, inbox.StateHandled) {
			return inbox.StateHandled
		}
	}
	states := []inbox.State{inbox.StateRunning, inbox.StateAccepted, inbox.StateWaiting, inbox.StateFailing, inbox.StateCanceled, inbox.StateHandled, inbox.StateDead}
	if i := slices.IndexFunc(states, func(state inbox.State) bool { return has(c.consumer, state) }); i >= 0 {
		return states[i]
	}
	return ""
}

// keys returns the keys under which a redelivery of the message in the locked row is deduplicated.
func (c *copies) keys(row *fact) []inbox.Key {
	key := inbox.Key{Consumer: c.consumer, MessageID: c.id, Tenant: row.Tenant, IdempotencyKey: row.IdempotencyKey}
	inner := key
	if inner.MessageID = cmp.Or(row.origin.InnerID, c.id); inner.MessageID != c.id {
		key.IdempotencyKey = ""
		return []inbox.Key{key, inner}
	}
	if row.origin.Broker && !row.origin.KeyConfirmed && !row.origin.KeyFromMessage {
		key.IdempotencyKey = "" // an estimate could make another message a duplicate
	}
	return []inbox.Key{key}
}

// renamedAt returns the time at which the consumer was renamed, if one of the message's rows
// precedes that time. Otherwise it returns the zero time.
func (c *copies) renamedAt() (at time.Time) {
	for successor, renamed := range c.renames {
		former := func(f fact) bool { return f.Consumer == c.consumer && c.renames.isFormer(successor, f) }
		if slices.ContainsFunc(c.all, former) && (at.IsZero() || renamed.Before(at)) {
			at = renamed
		}
	}
	return at
}

// recordTime returns the time for the inbox row of a canceled message. A renamed consumer honors
// only those rows of its former name that precede the rename, so the new row must precede it too.
func (c *copies) recordTime() time.Time {
	if renamed := c.renamedAt(); !renamed.IsZero() {
		return renamed.Add(-time.Microsecond)
	}
	return c.now
}

// renameTimes holds the time at which each renamed consumer first used its name.
type renameTimes map[string]time.Time

// isFormer reports whether consumer wrote the row f under its former name. The database does not
// record that name, but it differs from the current name only by a service prefix. Rows written
// after the rename belong to another service.
func (r renameTimes) isFormer(consumer string, f fact) bool {
	renamed, ok := r[consumer]
	return ok && f.at.Before(renamed) && !rowformat.IsDeadHookConsumer(f.Consumer) &&
		(strings.HasSuffix(consumer, "/"+f.Consumer) || strings.HasSuffix(f.Consumer, "/"+consumer))
}
