package console

import (
	"fmt"
	"net/http"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// rescheduleHandler returns the handler that changes the due time of a message, and records the request in the audit
// log. After an error, it shows the form again with the typed time and the problem.
func (c *console) rescheduleHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		seq, err := parseMessageNumber(r)
		if err != nil {
			c.writeQueryError(r.Context(), w, r, a, err)
			return
		}

		due, err := parseDue(r.PostForm.Get("due"), time.Now())
		if err != nil {
			c.rejectReschedule(w, r, a, b, seq, http.StatusBadRequest, err.Error())
			return
		}

		extendWriteDeadline(w)

		// The stores also accept the due time that the message already has.
		message, inTime, err := b.Reschedule(r.Context(), seq, due)
		changed := inTime && !message.Due().Equal(due)

		fields := watermill.LogFields{
			"numbers":       fmt.Sprint([]int64{seq}),
			"message_uuids": message.MessageID,
			"due":           due.Format(time.RFC3339),
		}
		c.auditOneAndInvalidate(a, "reschedule", b, fields, changed, err)
		if err != nil {
			status, why := c.describeChangeError(err)
			c.rejectReschedule(w, r, a, b, seq, status, why)
			return
		}

		result := outcomeView{Back: fmt.Sprintf("%s/%d", b.name, seq), Label: "Back to the message"}
		switch {
		case changed:
			result.Result = fmt.Sprintf("Message %d was rescheduled to %s.", seq, formatUTC(due))
		case inTime:
			result.Result = fmt.Sprintf("Message %d is already scheduled for %s. Nothing was changed.", seq, formatUTC(due))
		default:
			result.Result = tooLateSentence(b, message, "rescheduled")
		}

		if !message.Exists() { // the message was not found, so it has no page
			result.Back = b.name
			result.Label = "Back to the list"
		}

		c.writeOutcome(w, r, a, "Reschedule a message", result)
	}
}

// rejectReschedule shows the form of message seq again with the user's input and the problem.
func (c *console) rejectReschedule(w http.ResponseWriter, r *http.Request, a Access, b *box, seq int64, status int, problem string) {
	c.render(w, r, a, status, "reschedule", rejectionTitle(status), map[string]any{
		"Self":    fmt.Sprintf("%s/%d", b.name, seq),
		"Due":     inbox.Clean(r.PostForm.Get("due"), inbox.MaxID),
		"Problem": inbox.Clean(problem, maxProblemBytes),
	})
}

// parseDue parses a new due time. It rejects a time in the past, because a mistyped date would
// otherwise deliver the message immediately.
func parseDue(input string, now time.Time) (time.Time, error) {
	parsed, err := timeutil.ParseDue(input)
	if err != nil {
		return time.Time{}, fmt.Errorf("invalid due time %q: %w", inbox.Clean(input, maxQuotedBytes), err)
	}
	due := parsed.Resolve(now)

	// Allow a minute, so that the current time is accepted when it is typed without seconds.
	if due.Before(now.Add(-time.Minute)) {
		return due, fmt.Errorf(`the due time %s is in the past; enter a later time, or "now"`, formatUTC(due))
	}

	return due, nil
}
