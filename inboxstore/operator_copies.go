package inboxstore

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	ident "github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file interprets the rows of one message for Cancel, Reschedule and Erase: which row represents it, which
// state it is in, and which inbox rows must exist so that its redeliveries are skipped. It changes nothing itself.
//
// A message can need several inbox rows. It can be deduplicated under another ID than that of its row, the "inner ID".
// A row of an earlier release can also list the parts, with separate IDs, into which a middleware has split it.

// messageRows holds one consumer's rows of one message, as Cancel, Reschedule and Erase read them.
type messageRows struct {
	consumer, id      string
	now               time.Time   // the store's clock when the rows were read
	inboxRow, failure *fact       // the inbox row and the failure count, or nil
	stored            []*fact     // the rows of both queues, including displaced ones, and the originals of edits
	allConsumers      facts       // the message's rows for all consumers
	renames           renameTimes // for recognizing the rows of a consumer's former name
}

// rowsOfConsumer selects one consumer's rows from those of the message with the given id. renames may be nil.
func (rows facts) rowsOfConsumer(consumer, id string, renames renameTimes) *messageRows {
	c := &messageRows{consumer: consumer, id: id, allConsumers: rows, renames: renames}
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

// queuedRows returns the stored rows without the originals of edits and the displaced rows. They can be in any state.
// Each is in the retry queue or in the main queue, which has the consumer's name and holds its accepted and dead
// messages.
func (c *messageRows) queuedRows() []*fact {
	return slices.DeleteFunc(slices.Clone(c.stored), func(f *fact) bool { return f.isOriginal || f.displaced })
}

// currentRow returns the queued row that represents the message, or nil. The other row, if there is
// one, is redundant or left over from an earlier delivery.
func (c *messageRows) currentRow() (row *fact) {
	for _, f := range c.queuedRows() {
		inRetryQueue := rowformat.IsRetryQueue(f.queue)
		unfinished := f.state == storedPending || f.state == storedLeased

		// An unfinished accepted message takes precedence over a retry, and a retry over a dead or finished row.
		if !inRetryQueue && unfinished {
			return f
		}
		if inRetryQueue || row == nil {
			row = f
		}
	}

	return row
}

// state returns the state of the message, or "" if the consumer has no record of it. It ignores displaced rows.
func (c *messageRows) state() inbox.State {
	holders := slices.DeleteFunc(slices.Clone(c.allConsumers), func(f fact) bool { return f.displaced })
	has := func(consumer string, state inbox.State) bool {
		return slices.ContainsFunc(holders.findings(consumer), func(f inbox.Finding) bool { return f.State == state })
	}

	// A message that the consumer processed under its former name counts as processed.
	for _, f := range c.allConsumers {
		if f.table == tableInbox && c.renames.isRowOfFormerName(c.consumer, f) && has(f.Consumer, inbox.StateHandled) {
			return inbox.StateHandled
		}
	}

	// The rows can disagree, for example if a dead message was delivered again. An unfinished state comes first,
	// because the message can still run. Dead comes last, because a later delivery supersedes a dead row.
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

// keys returns the keys under which a redelivery of the message in row is deduplicated. They depend on row.origin,
// which the store loads only when it locks the row, so the caller must have locked it.
func (c *messageRows) keys(row *fact) []inbox.Key { return append(c.ownKeys(row), c.partKeys(row)...) }

// partKeys returns the keys of the other known parts of a message that an earlier release has stored as split.
func (c *messageRows) partKeys(row *fact) (keys []inbox.Key) {
	for _, id := range ident.PartsOf(row.origin) {
		// ownKeys covers the row's ID and the inner ID. An invalid ID cannot have an inbox row.
		if id != c.id && id != row.origin.InnerID && ident.ValidID(id) {
			keys = append(keys, inbox.Key{Consumer: c.consumer, MessageID: id, Tenant: row.Tenant})
		}
	}
	return keys
}

// reserveAllKeys calls reserveKey for each key of a message that is being canceled, and stops at the first error. It
// ignores the error that a part is already processed, because the other parts can still be stopped.
func reserveAllKeys(c *messageRows, row *fact, reserveKey func(inbox.Key) error) error {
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

// ownKeys returns the keys for the row's ID and, if the row has one, for the inner ID. The
// idempotency key was computed for the message with the inner ID, so it then belongs only to the key with that ID.
func (c *messageRows) ownKeys(row *fact) []inbox.Key {
	key := inbox.Key{Consumer: c.consumer, MessageID: c.id, Tenant: row.Tenant, IdempotencyKey: row.IdempotencyKey, Digest: row.digest}
	inner := key
	inner.MessageID = cmp.Or(row.origin.InnerID, c.id)
	if inner.MessageID != c.id {
		key.IdempotencyKey = ""
		return []inbox.Key{key, inner}
	}

	// The message was stored before the inbox stage had computed its idempotency key, so the stored key is an
	// estimate. Reserving a wrong key would make an unrelated message a duplicate.
	keyIsEstimate := row.origin.Broker && !row.origin.KeyConfirmed && !row.origin.KeyFromMessage
	if keyIsEstimate {
		key.IdempotencyKey = ""
	}

	return []inbox.Key{key}
}

// renamedAt reports when c.consumer was replaced by a new name, if one of the message's rows was written before that.
// If several names qualify, it returns the earliest time. If none does, it returns the zero time.
func (c *messageRows) renamedAt() (at time.Time) {
	for successor, renamed := range c.renames {
		precedesRename := func(f fact) bool {
			return f.Consumer == c.consumer && c.renames.isRowOfFormerName(successor, f)
		}
		if slices.ContainsFunc(c.allConsumers, precedesRename) && (at.IsZero() || renamed.Before(at)) {
			at = renamed
		}
	}
	return at
}

// inboxRowTime returns the time for the inbox row of a canceled message, which is usually now. If c.consumer is a
// former name, the consumer with the new name honors only the inbox rows that precede the rename. The row is then
// dated just before the rename, so that the consumer with the new name skips the message too.
func (c *messageRows) inboxRowTime() time.Time {
	if renamed := c.renamedAt(); !renamed.IsZero() {
		return renamed.Add(-time.Microsecond)
	}
	return c.now
}

// renameTimes maps the new name of each renamed consumer to the time of that name's first use.
type renameTimes map[string]time.Time

// isRowOfFormerName reports whether consumer wrote the row f under its former name. The database does not
// record that name, but it differs from the current name only by a service prefix. Rows written
// after the rename belong to another service. A dead hook's row only deduplicates that hook, so it never qualifies.
func (r renameTimes) isRowOfFormerName(consumer string, f fact) bool {
	renamed, ok := r[consumer]
	if !ok || !f.at.Before(renamed) || rowformat.IsDeadHookConsumer(f.Consumer) {
		return false
	}

	return differsByService(consumer, f.Consumer)
}

// differsByService reports whether one of two consumer names is the other with a service prefix.
func differsByService(a, b string) bool {
	return strings.HasSuffix(a, "/"+b) || strings.HasSuffix(b, "/"+a)
}
