package console

import (
	"cmp"
	"fmt"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
)

// One type holds the rows of all lists, from the inbox and the outbox. Some rows are originals: when a user edits
// a dead message, the store saves the former content as a processed or published row. That row has a suffix on
// its consumer or topic, and the editor's name at the start of its last error. The methods here undo that
// encoding for the templates.

// row is a message in a list. Queue is empty for an outbox message, and Seq is 0 for a message that is
// not stored. State is the value in the database, not the name that the console shows.
type row struct {
	msgrow.Row

	Hold  string        // "blocked", "paused" or empty; set by fillHolds
	Match *matchExcerpt // where a search matched the content; set by searcher.keepMatches

	scanIndex        int  // which scan found the row, if its list has several; see chainScans
	displaced        bool // a different message has taken the ID; set by markDisplaced and readMessage
	hasFailureRecord bool // the stored message also has a row in the table of failed deliveries
}

// State values that the queries in console.sql compute for a listed row. They are never stored.
const (
	// stateFailureRecord is the state of a failure record, a row of inbox_failures. That table
	// records failed deliveries, so the message itself may not be stored.
	stateFailureRecord = "failing"
	// stateWithFailureRecord is returned for an unclaimed message in inbox_stored that also has a row in the table of
	// failed deliveries. box.queryList converts it to "accepted" and sets hasFailureRecord. The retrying list reads
	// both tables, and uses that field to show the message only once.
	stateWithFailureRecord = "recorded"
)

// messageDetail is a stored message with all the columns that the message page shows.
type messageDetail struct {
	row
	msgrow.Details
}

// cursor returns the cursor that continues the list after r.
func (r row) cursor() cursor {
	// Most lists break ties in time by message number. Those of failure records and of inbox rows use the consumer
	// and ID instead, because their messages may have no number. A failure record uses them even if it has a number,
	// because its list is sorted by them.
	if r.Seq != 0 && r.State != stateFailureRecord {
		return cursor{at: r.At, seq: r.Seq, scanIndex: r.scanIndex}
	}
	return cursor{at: r.At, consumer: r.Queue, id: r.MessageID}
}

// decodeOriginal decodes a row that holds the saved original of an edited message. owner is the queue or outbox
// topic without its suffix, who is the user who made the edit, and text is the last error before the edit. For
// any other row, isOriginal is false, and owner and text are the stored values.
func (r row) decodeOriginal() (owner, who, text string, isOriginal bool) {
	name := cmp.Or(r.Queue, r.Topic)

	// An original is always stored as finished: "processed" in the inbox, and "forwarded" in the outbox.
	if r.State != "processed" && r.State != "forwarded" {
		return name, "", r.LastError, false
	}
	return rowformat.ParseOriginal(name, r.LastError)
}

// Consumer returns the message's consumer, or "" for an outbox message.
func (r row) Consumer() string {
	if r.Queue == "" {
		return ""
	}
	owner, _, _, _ := r.decodeOriginal()

	// The queue is either the consumer's name, or that name with the suffix of its retry queue.
	return rowformat.Consumer(owner)
}

// TopicName returns the message's topic, without the suffix that marks an original in the outbox.
func (r row) TopicName() string {
	if r.Queue != "" {
		return r.Topic
	}
	topic, _, _, _ := r.decodeOriginal()
	return topic
}

// IsOriginal reports whether the row is the original of an edited message.
func (r row) IsOriginal() bool {
	_, _, _, isOriginal := r.decodeOriginal()
	return isOriginal
}

// Text returns the last error. For the original of an edited message, it also names the editor.
func (r row) Text() string {
	if _, who, text, isOriginal := r.decodeOriginal(); isOriginal {
		return fmt.Sprintf("edited by %s; last error before the edit: %s", editorName(who), text)
	}
	return msgstate.DisplayError(r.LastError)
}
