package inboxstore

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	ident "github.com/watermill-inbox/watermill-inbox/internal/consume/identity"
)

// This file interprets the rows of one message for Cancel, Reschedule and Erase: which row represents it, which
// state it is in, and which inbox rows must exist so that its redeliveries are skipped. It changes nothing itself.
//
// A middleware can make a message need several inbox rows. It can change the ID before the inbox stage, to the
// inner ID, or split the message into parts with separate IDs.

// messageRows holds one consumer's rows of one message, as Cancel, Reschedule and Erase read them.
type messageRows struct {
	consumer, id      string
	now               time.Time
	inboxRow, failure *fact   // the inbox row and the failure count, or nil
	stored            []*fact // the rows of both queues, and the originals of edits
	all               facts   // the message's rows for all consumers
	renames           renameTimes
}

// rowsOfConsumer selects the rows of one consumer. renames may be nil.
func (rows facts) rowsOfConsumer(consumer, id string, renames renameTimes) *messageRows {
	c := &messageRows{consumer: consumer, id: id, all: rows, renames: renames}
	for i := range rows {
		f := &rows[i]
		c.now = f.Now

		if f.Consumer != consumer {
			continue
		}

		switch f.table {
		case tableInbox:
			c.inboxRow = f
		case tableFailures:
			c.failure = f
		default:
			c.stored = append(c.stored, f)
		}
	}

	return c
}

// queued returns the rows of the main queue and the retry queue.
func (c *messageRows) queued() []*fact {
	return slices.DeleteFunc(slices.Clone(c.stored), func(f *fact) bool { return f.isOriginal })
}

// current returns the queued row that represents the message, or nil. The other row, if there is
// one, is redundant or left over from an earlier delivery.
func (c *messageRows) current() (row *fact) {
	for _, f := range c.queued() {
		inRetryQueue := rowformat.IsRetryQueue(f.queue)
		unfinished := f.state == recordPending || f.state == recordLeased

		// An unfinished accepted message takes precedence over a retry, and a retry over a dead or processed row.
		if !inRetryQueue && unfinished {
			return f
		}
		if inRetryQueue || row == nil {
			row = f
		}
	}

	return row
}

// state returns the state of the message, or "" if the consumer has no record of it.
func (c *messageRows) state() inbox.State {
	has := func(consumer string, state inbox.State) bool {
		return slices.ContainsFunc(c.all.findings(consumer), func(f inbox.Finding) bool { return f.State == state })
	}

	// A message that the consumer processed under its former name counts as processed.
	for _, f := range c.all {
		if f.table == tableInbox && c.renames.isFormer(c.consumer, f) && has(f.Consumer, inbox.StateHandled) {
			return inbox.StateHandled
		}
	}

	byPrecedence := []inbox.State{
		inbox.StateRunning,
		inbox.StateAccepted,
		inbox.StateWaiting,
		inbox.StateFailing,
		inbox.StateCanceled,
		inbox.StateHandled,
		inbox.StateDead,
	}
	for _, state := range byPrecedence {
		if has(c.consumer, state) {
			return state
		}
	}

	return ""
}

// keys returns the keys under which a redelivery of the message in the locked row is deduplicated.
func (c *messageRows) keys(row *fact) []inbox.Key { return append(c.ownKeys(row), c.partKeys(row)...) }

// partKeys returns the keys of the other known parts of a message that a middleware splits.
func (c *messageRows) partKeys(row *fact) (keys []inbox.Key) {
	for _, id := range ident.PartsOf(row.origin) {
		if id != c.id && id != row.origin.InnerID && ident.ValidID(id) {
			keys = append(keys, inbox.Key{Consumer: c.consumer, MessageID: id, Tenant: row.Tenant})
		}
	}
	return keys
}

// reserveKeys calls reserveKey for the keys of a message that is being canceled. A processed part does not make
// the cancellation too late, because the other parts can still be stopped.
func (c *messageRows) reserveKeys(row *fact, reserveKey func(inbox.Key) error) error {
	own := c.ownKeys(row)
	for i, key := range append(own, c.partKeys(row)...) {
		err := reserveKey(key)
		isPart := i >= len(own)
		if isPart && errors.Is(err, tooLateError(inbox.StateHandled)) {
			continue
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ownKeys returns the keys for the row's ID and, if a middleware has changed that ID, for the inner ID. The
// idempotency key was computed for the inner message, so only that key gets it.
func (c *messageRows) ownKeys(row *fact) []inbox.Key {
	key := inbox.Key{Consumer: c.consumer, MessageID: c.id, Tenant: row.Tenant, IdempotencyKey: row.IdempotencyKey}
	inner := key
	inner.MessageID = cmp.Or(row.origin.InnerID, c.id)
	if inner.MessageID != c.id {
		key.IdempotencyKey = ""
		return []inbox.Key{key, inner}
	}

	// The message was stored before the inbox stage had computed its idempotency key, so the stored key is an
	// estimate. Reserving a wrong key would make an unrelated message a duplicate.
	if row.origin.Broker && !row.origin.KeyConfirmed && !row.origin.KeyFromMessage {
		key.IdempotencyKey = "" // an estimate could make another message a duplicate
	}

	return []inbox.Key{key}
}

// renamedAt returns the time at which the consumer was renamed, if one of the message's rows
// precedes that time. Otherwise it returns the zero time.
func (c *messageRows) renamedAt() (at time.Time) {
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
func (c *messageRows) recordTime() time.Time {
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
	if !ok || !f.at.Before(renamed) || rowformat.IsDeadHookConsumer(f.Consumer) {
		return false
	}

	gainedPrefix := strings.HasSuffix(consumer, "/"+f.Consumer)
	lostPrefix := strings.HasSuffix(f.Consumer, "/"+consumer)
	return gainedPrefix || lostPrefix
}
