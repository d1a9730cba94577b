package console

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// This file serves the request that runs an action, such as Replay or Discard.

const (
	// changeTimeLimit limits how long one request runs an action on all messages that match a filter.
	// The result page then reports the progress and has a Continue button.
	changeTimeLimit = 15 * time.Second
	// maxWithoutTyping is the most messages that a user can discard or cancel without typing their count.
	maxWithoutTyping = 100
	// maxLoggedIDs is the maximum number of message IDs in a log line.
	maxLoggedIDs = 20
)

// serveChange runs the action that a form submits. The form is parsed into a work order, o, which names the action and
// its messages. A destructive action without a valid confirmation changes nothing, and gets the confirmation page
// instead.
//
// After the action, serveChange writes the audit line and invalidates the cached counts. The result page reports how
// many messages were changed, and the state of those that were not.
func (c *console) serveChange(w http.ResponseWriter, r *http.Request, a Access) {
	o, err := c.parseWorkOrder(r.PostForm)
	if err != nil {
		c.writeInvalidOrder(w, r, a, o, err)
		return
	}
	if !o.isPermittedFor(a) {
		c.writeForbidden(w, r, a, o.Name+" "+o.box.name)
		return
	}

	if o.Destructive && !o.filter.Continued() { // a continued action is already confirmed
		if err := validateConfirmation(r.PostForm); err != nil {
			c.writeConfirmation(w, r, a, o, err)
			return
		}
	}

	extendWriteDeadline(w)

	const excerpts = 0 // the result page shows no matches
	s := newSearcher(c, o.box, o.filter, changeTimeLimit, excerpts)

	var messageIDs []string // of the first messages, for the log
	result, err := o.forOperator(s).ApplyConfirmed(r.Context(), changeTimeLimit, operator.ApplyOptions{
		MaxUnchanged: maxExplained,
		OnEligible: func(r operator.Row) {
			if len(messageIDs) < maxLoggedIDs {
				messageIDs = append(messageIDs, r.MessageID)
			}
		},
	})

	// An action that fails may have changed some messages, so its result is logged and shown too.
	c.auditAndInvalidate(a, o.Name, o.box, auditFields(o, result, messageIDs), err)

	status := http.StatusOK
	why := ""
	if err != nil {
		status, why = c.describeChangeError(err)
	}

	// The Continue button submits the work order again, so the work order carries the totals and the position.
	o.Asked += result.Asked
	o.Changed += result.Changed
	o.skipped.Add(result.Skipped)
	more := !result.ContinueAfter.IsZero()
	if more {
		o.filter.After = result.ContinueAfter
		o.confirmed = result.Remaining
	}

	// The page's JavaScript makes a reload open this URL, instead of repeating the action. That is the list, unless
	// the action was for a single message and left it in existence. The reload then shows that message's current
	// state.
	reload := o.Back()
	if len(messageIDs) == 1 && !o.Destructive && !more {
		reload = "find?" + queryString("id", messageIDs[0])
	}

	// "Reached" is the number at which the action stopped. "Others" counts the unchanged messages that have no sentence
	// in "Unchanged".
	c.render(w, r, a, status, "changed", o.Phrase("messages"), map[string]any{
		"Order":     o,
		"More":      more,
		"IDs":       messageIDs,
		"Failed":    why,
		"Search":    s,
		"Reached":   result.ContinueAfter.Seq,
		"Unchanged": o.explainUnchanged(result.Unchanged),
		"Others":    result.Asked - result.Changed - len(result.Unchanged),
		"Skips":     "skipped",
		"Skipped":   listRiskCounts(o.skipped),
		"Reload":    reload,
	})
}

// auditFields returns the log fields that describe the selection of a work order and its result.
func auditFields(o workOrder, result operator.Result, messageIDs []string) watermill.LogFields {
	fields := watermill.LogFields{"asked": result.Asked, "changed": result.Changed}
	if len(o.Seqs) > 0 {
		fields["numbers"] = fmt.Sprint(o.Seqs)
	} else {
		fields["filter"] = string(o.filter.forAuditLog().Query())
	}

	if len(o.included) > 0 {
		fields["included"] = fmt.Sprint(o.included)
	}
	if len(messageIDs) > 0 {
		fields["message_uuids"] = strings.Join(messageIDs, " ")
	}

	return fields
}

// validateConfirmation returns an error unless the form confirms a discard or a cancellation. Only the confirmation
// page sends the field "count", and it adds "more" if counting stopped at a limit. In that case, or if the count
// exceeds maxWithoutTyping, the user must also have typed the count into the field "typed".
func validateConfirmation(form url.Values) error {
	n, err := strconv.Atoi(form.Get("count"))
	if err != nil {
		return errors.New("this action requires confirmation; use the button below")
	}

	many := n > maxWithoutTyping || form.Get("more") != ""
	withoutSeparators := strings.NewReplacer(",", "", ".", "", " ", "", "+", "") // the page shows a count as "10,000+"
	typed := withoutSeparators.Replace(form.Get("typed"))
	if many && typed != strconv.Itoa(n) {
		return errors.New("type the number of messages to confirm") // the page counts them again
	}

	return nil
}
