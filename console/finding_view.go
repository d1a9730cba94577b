package console

import (
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// findingView is a result of Store.Find, as a page shows it. It has the facts of [inbox.Finding.String] in separate
// parts, so that the page can show the time as an age, and omit an error that it already shows.
//
// The parts form a sentence in this order: "dead", "in consumer billing since", "3 min ago", "failed once", "no rate".
type findingView struct {
	State     string
	Where     string // ends with the words that lead to the time
	When      moment
	Remarks   []string
	Error     string
	MessageID string
	URL       template.URL // the message's page; empty if the message is not stored
}

// viewFindings returns the views of found, in the same order.
func viewFindings(found []inbox.Finding) (views []findingView) {
	for _, f := range found {
		views = append(views, viewFinding(f))
	}
	return views
}

func viewFinding(f inbox.Finding) findingView {
	where, at := placeAndTime(f)
	view := findingView{
		State:     f.StateName(),
		Where:     where,
		When:      newMoment(f.Now, at),
		Remarks:   remarksOn(f),
		MessageID: f.MessageID,
	}
	if f.Seq != 0 {
		view.URL = messageURL(f)
	}

	// The failures of a finished message no longer need attention.
	if slices.Contains([]string{"retrying", "running", "dead"}, view.State) {
		const maxErrorLength = 300 // the message's page has all of it
		view.Error = inbox.Clean(msgstate.DisplayError(f.LastError), maxErrorLength)

		if f.Attempts > 0 {
			view.Remarks = append(view.Remarks, describeFailures(f))
		}
	}

	return view
}

// Title returns the state as the first word of a sentence.
func (v findingView) Title() string { return strings.ToUpper(v.State[:1]) + v.State[1:] }

// placeAndTime returns the words between the state and the time of a finding, and that time.
func placeAndTime(f inbox.Finding) (string, time.Time) {
	inOwner := "in consumer " + f.Consumer
	forOwner := "for consumer " + f.Consumer
	if f.Consumer == "" {
		inOwner = "in the outbox for topic " + f.Topic
		forOwner = inOwner
	}

	switch f.State {
	case inbox.StateHandled:
		return "by consumer " + f.Consumer, f.At
	case inbox.StatePublished:
		return "to topic " + f.Topic, f.At
	case inbox.StateCanceled:
		return forOwner, f.At
	case inbox.StateEdited:
		return forOwner + " by " + editorName(f.By), f.At
	case inbox.StateDead:
		return inOwner + " since", f.At
	case inbox.StateFailing:
		return inOwner + " through broker redelivery, last attempt", f.At
	case inbox.StateRunning, inbox.StatePublishing:
		if f.Until.Before(f.Now) {
			return inOwner + ", but its lease expired", f.Until
		}
		return inOwner + ", and its lease ends", f.Until
	}

	if f.Attempts > 0 {
		return inOwner + ", next attempt due", f.At
	}
	return forOwner + ", due", f.At
}

// remarksOn returns what an operator must know about a finding apart from its state, time and failures.
func remarksOn(f inbox.Finding) (remarks []string) {
	leaseHasExpired := f.Until.Before(f.Now)

	switch {
	case f.InboxRowDeleted:
		remarks = append(remarks, "a redelivery would be handled again, because the inbox row was deleted")
	case f.State == inbox.StateHandled, f.State == inbox.StateCanceled && f.Consumer != "":
		remarks = append(remarks, "a redelivery is skipped")
	case f.State == inbox.StateRunning && leaseHasExpired:
		remarks = append(remarks, "another delivery can start only if no handler's transaction is still open for it")
	case f.State == inbox.StatePublishing && leaseHasExpired:
		remarks = append(remarks, "a forwarder will claim it again")
	case f.StateName() == "blocked":
		remarks = append(remarks, "it waits for an earlier message with the same ordering key")
	}

	if f.Erased {
		remarks = append(remarks, "its data was erased")
	}

	if f.Compensated {
		remarks = append(remarks, "it was compensated")
	}
	if f.Succeeded {
		remarks = append(remarks, "its handler has succeeded")
	}

	if f.Consumer != "" && rowformat.IsReused(f.MessageID) {
		remark := "this is " + f.MessageID + ", a separate payload that arrived with the ID of another message"
		if f.State == inbox.StateDead {
			remark += ", so a replay may repeat that message's effect"
		}
		remarks = append(remarks, remark)
	}

	return remarks
}

// describeFailures returns a phrase such as "failed once" or "rejected 3 times".
func describeFailures(f inbox.Finding) string {
	verb := "failed"
	if f.Consumer == "" {
		verb = "rejected" // by the broker
	}

	if f.Attempts == 1 {
		return verb + " once"
	}
	return fmt.Sprintf("%s %d times", verb, f.Attempts)
}
