package operator

import (
	"fmt"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
)

// This file decides what a dry run, a confirmation and a result of an erasure say. A method that returns a text returns
// "" if it has nothing to say.

// maxListedUnfinished limits the messages that a confirmation or a page lists.
const maxListedUnfinished = 100

// ErasureReport is the result of an erasure or a dry run.
type ErasureReport struct {
	erasure.Result
	Erasure inbox.Erasure

	// Unfinished lists the messages of both boxes that the erasure cancels or, with FinishedOnly, spares. Dead messages
	// come last.
	Unfinished []inbox.UnfinishedMessage
	// WithoutData is set if the erasure has found no data, but its ID names a known message.
	WithoutData *inbox.Finding
	// HasUnconfirmed is set on the dry run that [Eraser.EraseConfirmed] returns instead of erasing.
	HasUnconfirmed bool
}

// ErasedBox is the result of an erasure or a dry run in one box.
type ErasedBox struct {
	*erasure.StoreResult
	Name string // "inbox" or "outbox"
}

// Boxes returns the results of the boxes that the erasure has reached.
func (r ErasureReport) Boxes() (boxes []ErasedBox) {
	if r.Inbox != nil {
		boxes = append(boxes, ErasedBox{StoreResult: r.Inbox, Name: "inbox"})
	}
	if r.Outbox != nil {
		boxes = append(boxes, ErasedBox{StoreResult: r.Outbox, Name: "outbox"})
	}
	return boxes
}

// Total adds up the counts Messages, Canceled, Spared and Errors of both boxes.
func (r ErasureReport) Total() (total inbox.EraseResult) {
	for _, box := range r.Boxes() {
		total.Messages += box.Messages
		total.Canceled += box.Canceled
		total.Spared += box.Spared
		total.Errors += box.Errors
	}
	return total
}

// HasData reports whether the erasure has found anything to erase.
func (r ErasureReport) HasData() bool {
	total := r.Total()
	return total.Messages+total.Errors > 0
}

// MatchedNothing reports whether the erasure has run without finding a trace of its selection.
func (r ErasureReport) MatchedNothing() bool {
	// Messages whose tenant is unknown are a trace only if they have the selected ID. A mistyped tenant has them too.
	if r.Erasure.MessageID != "" && r.Unattributed() > 0 {
		return false
	}

	foundMessages := r.HasData() || len(r.Unfinished) > 0 || len(r.Unverified) > 0 || r.WithoutData != nil
	return r.Err() == nil && !foundMessages
}

// HasUnknownID reports whether the erasure names a message ID that the boxes do not have.
func (r ErasureReport) HasUnknownID() bool { return r.Erasure.MessageID != "" && r.MatchedNothing() }

// MayChangeData reports whether the erasure is worth confirming after the dry run r.
//
// The counts omit processed inbox messages that have only a deduplication record. An erasure must still mark them. A
// rebuild, which deletes those records so that the messages are handled again, would otherwise bring the data back.
func (r ErasureReport) MayChangeData() bool {
	if r.Err() != nil || r.HasUnknownID() {
		return false
	}
	return r.HasData() || r.Inbox != nil
}

// FirstUnfinished returns the part of Unfinished that a confirmation or a page lists.
func (r ErasureReport) FirstUnfinished() []inbox.UnfinishedMessage {
	return r.Unfinished[:min(len(r.Unfinished), maxListedUnfinished)]
}

// UnlistedUnfinished returns the number of messages that FirstUnfinished omits.
func (r ErasureReport) UnlistedUnfinished() int { return len(r.Unfinished) - len(r.FirstUnfinished()) }

// StateOf names the state of one of the report's messages. A report lacks the times and attempts that tell pending,
// scheduled and retrying messages apart, so it calls them all unfinished.
func (ErasureReport) StateOf(m inbox.UnfinishedMessage) string {
	name := inbox.Finding{State: m.State}.StateName()
	if name == "pending" {
		return "unfinished"
	}
	return name
}

// Selection describes what the erasure selects, as in `message "a" of tenant "acme"`. Quoting shows the spaces and
// invisible characters that keep a value from matching.
func (r ErasureReport) Selection() string {
	e := r.Erasure

	var parts []string
	if e.MessageID != "" {
		parts = append(parts, fmt.Sprintf("message %q", e.MessageID))
	}
	if e.Tenant != "" {
		parts = append(parts, fmt.Sprintf("tenant %q", e.Tenant))
	}
	text := strings.Join(parts, " of ")

	if e.Consumer != "" {
		text += fmt.Sprintf(" for consumer %q", e.Consumer)
	}
	if e.Consumer != "" && e.Topic != "" {
		text += " and"
	}
	if e.Topic != "" {
		text += fmt.Sprintf(" in outbox topic %q", e.Topic)
	}

	return text
}

// Summary states the outcome.
func (r ErasureReport) Summary() string {
	selection := r.Selection()
	dryRun := r.Erasure.DryRun

	switch {
	case dryRun && r.Err() != nil:
		return "The dry run failed, so its counts are incomplete. Nothing was changed."
	case r.HasUnconfirmed:
		return "Nothing was erased, because the erasure would now cancel messages that you have not confirmed. Check the new list."

	case r.MatchedNothing() && r.IsComplete():
		return "Nothing matched " + selection + "."
	case r.MatchedNothing():
		return "Nothing matched " + selection + ", but the result is incomplete."

	case !r.IsComplete() && dryRun:
		return "The erasure of " + selection + " would be incomplete."
	case !r.IsComplete():
		return "The erasure of " + selection + " is incomplete."

	case r.WithoutData != nil:
		return "There is no data to erase in " + selection + "."
	case !r.HasData():
		return "Only spared messages matched " + selection + "."
	case dryRun:
		return "The data of " + selection + " would be erased" + r.exceptSpared() + "."
	default:
		return "The data of " + selection + " was erased" + r.exceptSpared() + "."
	}
}

// exceptSpared returns the end of a summary that would otherwise claim too much.
func (r ErasureReport) exceptSpared() string {
	if r.Total().Spared == 0 {
		return ""
	}
	return ", except for the spared messages"
}

// Hints explain an erasure that has found no data.
func (r ErasureReport) Hints() (hints []string) {
	if r.Err() != nil || r.HasData() {
		return nil
	}

	if r.WithoutData != nil {
		hints = append(hints, r.WithoutData.String())
	}

	if r.MatchedNothing() {
		hint := "Check the letter case and spaces, which must match exactly. "
		if r.HasUnknownID() {
			hint += "Use the message ID, not a number."
		} else {
			hint += "The data may also be processed, erased or purged already, or stored without a tenant. Erase such messages by ID."
		}
		hints = append(hints, hint)
	}

	if r.MayChangeData() {
		hints = append(hints, "The counts omit processed messages without stored data. Erasing marks them, so that a rebuild skips them.")
	}

	return hints
}

// CancelWarning introduces the list Unfinished, if the erasure cancels those messages.
func (r ErasureReport) CancelWarning() string {
	n := r.Total().Canceled
	if n == 0 {
		return ""
	}

	verb := "has canceled"
	if r.Erasure.DryRun {
		verb = "cancels"
	}
	return fmt.Sprintf("The erasure %s %s. A canceled message is never delivered and cannot be replayed.",
		verb, countErasable(n, "unfinished or dead message"))
}

// SparedWarning introduces the list Unfinished, if the erasure spares those messages.
func (r ErasureReport) SparedWarning() string {
	n := r.Total().Spared
	if n == 0 {
		return ""
	}

	text := fmt.Sprintf("The erasure spares %s, whose data remains. Repeat it once no message is unfinished or dead.",
		countErasable(n, "message"))
	for _, m := range r.Unfinished {
		if m.State == inbox.StatePublished {
			return text + " A published message is spared together with its copy in the inbox."
		}
	}

	return text
}

// UnverifiedWarning introduces the list Unverified.
func (r ErasureReport) UnverifiedWarning() string {
	if len(r.Unverified) == 0 {
		return ""
	}
	return fmt.Sprintf("The erasure skips %s with the ID of one of the tenant's outbox messages, which may belong to another tenant. "+
		"Check each message, and erase a copy by its ID and consumer, without the tenant.",
		countErasable(len(r.Unverified), "inbox message"))
}

// UnattributedWarning reports the messages that were skipped because their tenant is unknown.
func (r ErasureReport) UnattributedWarning() string {
	if r.Unattributed() == 0 {
		return ""
	}
	return fmt.Sprintf("The erasure skips %s whose tenant is unknown until the service's middlewares have run. "+
		"Repeat the erasure after these messages have run, or erase them by ID, without the tenant.",
		countErasable(r.Unattributed(), "unfinished or dead inbox message"))
}

// ArrivalRule tells a user who is about to confirm the dry run r what happens to messages that arrive after it.
func (r ErasureReport) ArrivalRule() string {
	if r.Erasure.FinishedOnly {
		return "Messages that finish before you confirm are erased too. No message is canceled."
	}
	return "Messages that finish before you confirm are erased too. If further unfinished or dead messages arrive until then, " +
		"you are asked again. One that arrives during the erasure can be canceled or missed, so stop the producers first."
}

// countErasable returns n followed by noun, in the plural unless n is 1.
func countErasable(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
