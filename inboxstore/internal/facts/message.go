package facts

import (
	"cmp"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/dedup"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/record"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file interprets the rows of one message for Cancel, Reschedule and Erase: which row represents it, which
// state it is in, and which inbox rows must exist so that its redeliveries are skipped. It changes nothing itself.
//
// A message can need several inbox rows. It can be deduplicated under another ID than that of its row, the "inner ID".
// A row of an earlier release can also list the parts, with separate IDs, into which a middleware has split it.

// Ref identifies a consumer's message.
type Ref struct{ Consumer, Id string }

func RefOf(key inbox.Key) Ref { return Ref{Consumer: key.Consumer, Id: key.MessageID} }

// CompareRefs orders messages by consumer, and then by ID.
func CompareRefs(a, b Ref) int {
	return cmp.Or(cmp.Compare(a.Consumer, b.Consumer), cmp.Compare(a.Id, b.Id))
}

// Message holds one consumer's rows of one message, as Cancel, Reschedule and Erase read them.
type Message struct {
	Consumer, Id      string
	Now               time.Time // the store's clock when the rows were read
	InboxRow, Failure *Row      // the inbox row and the failure count, or nil
	Stored            []*Row    // the rows of both queues, including displaced ones, and the originals of edits
	AllConsumers      Rows      // the message's rows for all consumers
	Renames           Renames   // for recognizing the rows of a consumer's former name
}

// OfConsumer selects one consumer's rows from those of the message with the given id. renames may be nil.
func (rows Rows) OfConsumer(consumer, id string, renames Renames) *Message {
	c := &Message{Consumer: consumer, Id: id, AllConsumers: rows, Renames: renames}
	for i := range rows {
		f := &rows[i]
		c.Now = f.Now

		if f.Consumer != consumer {
			continue
		}

		switch f.Table {
		case TableInbox:
			c.InboxRow = f
		case TableFailures:
			c.Failure = f
		default:
			c.Stored = append(c.Stored, f)
		}
	}

	return c
}

func (c *Message) Ref() Ref { return Ref{Consumer: c.Consumer, Id: c.Id} }

// QueuedRows returns the stored rows without the originals of edits and the displaced rows. They can be in any state.
// Each is in the retry queue or in the main queue, which has the consumer's name and holds its accepted and dead
// messages.
func (c *Message) QueuedRows() []*Row {
	return slices.DeleteFunc(slices.Clone(c.Stored), func(f *Row) bool { return f.IsOriginal || f.Displaced })
}

// CurrentRow returns the queued row that represents the message, or nil. The other row, if there is
// one, is redundant or left over from an earlier delivery.
func (c *Message) CurrentRow() (row *Row) {
	for _, f := range c.QueuedRows() {
		inRetryQueue := rowformat.IsRetryQueue(f.Queue)
		unfinished := f.RowState == record.Pending || f.RowState == record.Leased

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

// State returns the state of the message, or "" if the consumer has no record of it. It ignores displaced rows.
func (c *Message) State() inbox.State {
	holders := slices.DeleteFunc(slices.Clone(c.AllConsumers), func(f Row) bool { return f.Displaced })
	has := func(consumer string, state inbox.State) bool {
		return slices.ContainsFunc(holders.Findings(consumer), func(f inbox.Finding) bool { return f.State == state })
	}

	// A message that the consumer processed under its former name counts as processed.
	for _, f := range c.AllConsumers {
		if f.Table == TableInbox && c.Renames.IsRowOfFormerName(c.Consumer, f) && has(f.Consumer, inbox.StateHandled) {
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
		if has(c.Consumer, state) {
			return state
		}
	}

	return ""
}

// StateIfUnclaimed returns the state that the message has without the leases of the selected rows.
//
// Cancel and Reschedule use it for a message that a subscriber has claimed but not started, whose lease they may
// end.
func (c *Message) StateIfUnclaimed(selected func(Row) bool) inbox.State {
	rows := slices.Clone(c.AllConsumers)
	for i, f := range rows {
		if f.RowState == record.Leased && selected(f) {
			rows[i].RowState = record.Pending
		}
	}
	return rows.OfConsumer(c.Consumer, c.Id, c.Renames).State()
}

// IsProcessed reports whether the message has an inbox row that shows it as processed.
func (c *Message) IsProcessed() bool {
	return c.InboxRow != nil && c.InboxRow.RowState == dedup.Processed
}

// IsUnchangedIn reports whether a later read of the message's ID has found the same inbox row and stored rows.
func (c *Message) IsUnchangedIn(reread Rows) bool {
	// Only the rows are compared, so the consumer's renames are not needed.
	current := reread.OfConsumer(c.Consumer, c.Id, nil)
	return isSameRow(c.InboxRow, current.InboxRow) && slices.EqualFunc(c.Stored, current.Stored, isSameRow)
}

// isSameRow reports whether two reads of a row found it in the same state. A nil argument is a missing row.
func isSameRow(a, b *Row) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Seq == b.Seq && a.Queue == b.Queue && a.RowState == b.RowState && a.Tenant == b.Tenant && a.Digest == b.Digest
}
