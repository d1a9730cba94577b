package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// rescheduleHandler returns the handler that changes the due time of a message, and records the request in the audit
// log. If the typed time is invalid, it shows the form again with that text and the problem.
func (c *console) rescheduleHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		seq, err := parseMessageNumber(r)
		if err != nil {
			c.writeQueryError(r.Context(), w, r, a, err)
			return
		}

		input := r.PostForm.Get("due")
		due, err := parseDue(input, time.Now())
		if err != nil {
			c.render(w, r, a, http.StatusBadRequest, "reschedule", "Nothing was changed.", map[string]any{
				"Self":    fmt.Sprintf("%s/%d", b.name, seq),
				"Due":     inbox.Clean(input, inbox.MaxID),
				"Problem": inbox.Clean(err.Error(), maxProblemBytes),
			})
			return
		}

		extendWriteDeadline(w)

		// The URL has the message's number, but the stores reschedule by ID.
		setDueTime := func(ctx context.Context, consumerOrTopic, id string) (inbox.ChangeResult, error) {
			return c.storeOf(b).Reschedule(ctx, consumerOrTopic, id, due)
		}
		before, whyUnchanged, err := b.changeByID(r.Context(), seq, "rescheduled", setDueTime)

		changed := err == nil && whyUnchanged == ""
		fields := watermill.LogFields{
			"numbers":       fmt.Sprint([]int64{seq}),
			"message_uuids": before.MessageID,
			"due":           due.Format(time.RFC3339),
		}
		c.auditOneAndInvalidate(a, "reschedule", b, fields, changed, err)

		result := outcomeView{Result: whyUnchanged, Back: fmt.Sprintf("%s/%d", b.name, seq), Label: "Back to the message"}
		if whyUnchanged == "" {
			result.Result = fmt.Sprintf("Message %d was rescheduled to %s.", seq, formatUTC(due))
		}

		if before.Seq == 0 { // the message was not found, so it has no page
			result.Back = b.name
			result.Label = "Back to the list"
		}

		c.writeOutcome(w, r, a, "Reschedule a message", result, err)
	}
}

// explicitDue matches the inputs of parseTime that mean the same to every user. It excludes a time
// without a zone, and a bare duration, which parseTime reads as an age.
var explicitDue = regexp.MustCompile(`(?i)^(now|in\s*\d.*|.*\d:\d\d.*(z|utc|[+-]\d\d(:?\d\d)?))$`)

// parseDue parses a new due time. It rejects a time in the past, because a mistyped date would
// otherwise deliver the message immediately.
func parseDue(input string, now time.Time) (time.Time, error) {
	input = strings.TrimSpace(input)
	due, _, err := parseTime(input, now.UTC())

	// A later year cannot be written in RFC 3339.
	valid := err == nil && explicitDue.MatchString(input) && due.Year() <= 9999
	if !valid {
		return due, errors.New(`the due time must be a valid date and time with a time zone, such as "2026-01-31 14:30 UTC" or ` +
			`"2026-01-31 16:30 +02:00"; you can also enter "in 2h" or "now"`)
	}

	// Allow a minute, so that the current time is accepted when it is typed without seconds.
	if due.Before(now.Add(-time.Minute)) {
		return due, fmt.Errorf(`the due time %s is in the past; enter a later time, or "now"`, formatUTC(due))
	}

	return due, nil
}
