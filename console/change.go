package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const (
	// changeTime limits how long one request runs an action on all messages that match a filter.
	// The result page then reports the progress and has a Continue button.
	changeTime = 15 * time.Second
	// typedAbove is the most messages that a user can discard or cancel without typing their count.
	typedAbove = 100
	// maxLoggedIDs is the maximum number of message IDs in a log line.
	maxLoggedIDs = 20
)

// readForm parses the request's form and reports whether it succeeded. On failure it responds with
// an error page.
func (c *console) readForm(w http.ResponseWriter, r *http.Request, a Access) bool {
	err := r.ParseForm()
	if err == nil {
		return true
	}

	var tooLong *http.MaxBytesError
	if errors.As(err, &tooLong) {
		why := fmt.Sprintf("The console accepts forms of up to %d MiB. To save a larger payload, run: watermill-inbox inbox|outbox edit NUMBER --payload FILE",
			tooLong.Limit>>20)
		c.writeError(w, r, a, http.StatusRequestEntityTooLarge, "Nothing was changed.", why)
		return false
	}

	c.writeError(w, r, a, http.StatusBadRequest, "Nothing was changed.", err.Error())
	return false
}

// serveChange runs an action. The result page reports how many messages were changed, and the state of
// those that were not.
func (c *console) serveChange(w http.ResponseWriter, r *http.Request, a Access) {
	if !c.readForm(w, r, a) {
		return
	}

	o, err := c.parseOrder(r.PostForm)
	if err != nil {
		c.writeError(w, r, a, http.StatusBadRequest, "Nothing was changed.", err.Error())
		return
	}
	if !o.allows(a) {
		c.writeForbidden(w, r, a, o.Name+" "+o.box.name)
		return
	}

	if o.Destructive && !o.filter.Continued() { // a continued action is already confirmed
		if err := checkConfirmed(r.PostForm); err != nil {
			c.writeConfirmation(w, r, a, o, err)
			return
		}
	}

	// An action that fails may have changed some messages, so its result is logged and shown too.
	extendWriteDeadline(w)
	s := newSearcher(c, o.box, o.filter, changeTime, 0)
	result, err := c.applyOrder(r.Context(), o, s)
	c.audit(a, o.Name, o.box, auditFields(o, result), err)

	status := http.StatusOK
	why := ""
	if err != nil {
		status, why = describeChangeError(err)
	}

	// The Continue button submits the order again, so the order carries the totals and the position.
	o.Asked += result.Asked
	o.Changed += result.Changed.Changed
	o.Skipped += result.Skipped
	o.filter.after = result.next

	// A retried message can fail again before the user continues, and must not be retried twice.
	if o.listed != nil {
		o.listed = slices.DeleteFunc(o.listed, func(seq int64) bool { return result.seen[seq] })
		if len(o.listed) == 0 {
			result.next = cursor{}
		}
	}
	more := !result.next.isZero()

	// The script makes a reload of the result page open this URL, instead of repeating the action.
	reload := o.Back()
	if len(result.ids) == 1 && !o.Destructive && !more {
		reload = "find?" + queryString("id", result.ids[0])
	}

	c.render(w, r, a, status, "changed", o.Phrase("messages"), map[string]any{
		"Order":     o,
		"More":      more,
		"IDs":       result.ids,
		"Failed":    why,
		"Search":    s,
		"Reached":   result.next.seq,
		"Unchanged": result.Unchanged,
		"Others":    result.Asked - result.Changed.Changed - len(result.Unchanged),
		"Reload":    reload,
	})
}

// auditFields returns the log fields that describe the selection of an order and its result.
func auditFields(o order, result changeResult) watermill.LogFields {
	fields := watermill.LogFields{"asked": result.Asked, "changed": result.Changed.Changed}
	if len(o.Seqs) > 0 {
		fields["numbers"] = fmt.Sprint(o.Seqs)
	} else {
		fields["filter"] = string(o.filter.forAuditLog().Query())
	}

	if len(result.ids) > 0 {
		fields["message_uuids"] = strings.Join(result.ids, " ")
	}

	return fields
}

// extendWriteDeadline extends the write deadline. Otherwise the server's WriteTimeout could cut off the
// result page, and the user would not learn what was changed.
func extendWriteDeadline(w http.ResponseWriter) {
	// The error is ignored, because some ResponseWriters do not support deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(changeTime + time.Minute))
}

// checkConfirmed returns an error unless the form confirms a discard or a cancellation. The user must have
// typed the message count if it exceeds typedAbove or if counting was incomplete.
func checkConfirmed(form url.Values) error {
	n, err := strconv.Atoi(form.Get("count"))
	if err != nil {
		return errors.New("this action requires confirmation; use the button below")
	}

	many := n > typedAbove || form.Get("more") != ""
	withoutSeparators := strings.NewReplacer(",", "", ".", "", " ", "", "+", "") // the page shows a count as "10,000+"
	typed := withoutSeparators.Replace(form.Get("typed"))
	if many && typed != strconv.Itoa(n) {
		return errors.New("type the number of messages to confirm") // the page counts them again
	}

	return nil
}

// changeResult is the result of one request.
type changeResult struct {
	outboxstore.Changed
	ids  []string // the IDs of the first messages, for the log
	next cursor   // where to continue, if the request reached a limit
	// seen holds the unfinished messages that the action has reached. A retried message that fails
	// again gets a later due time, so the scan can reach it twice.
	seen map[int64]bool

	Unchanged []string // one sentence per message that was not changed
	inspected int      // the messages read so far to write those sentences
}

// applyOrder applies the action in chunks of up to 1,000 messages. An action on all matching messages
// stops after changeTime, or when s reaches a limit.
func (c *console) applyOrder(ctx context.Context, o order, s *searcher) (changeResult, error) {
	if len(o.Seqs) > 0 {
		return c.applyToSelected(ctx, o)
	}
	return c.applyToMatching(ctx, o, s)
}

// applyToSelected applies the action to the messages that the user has selected by number.
func (c *console) applyToSelected(ctx context.Context, o order) (all changeResult, err error) {
	// The stores report only a count. To tell which messages were not changed, the first messages are
	// read before the action, and compared afterward.
	seqs := slices.Compact(slices.Sorted(slices.Values(o.Seqs)))
	seqs = seqs[:min(len(seqs), maxInspected)]
	before, err := o.box.readRows(ctx, seqs)
	if err != nil {
		return all, err
	}
	all.addIDs(o.applicable(before))

	if o.Name == "cancel" {
		err = c.cancelEach(ctx, o.box, &all, o.Seqs)
		return all, err
	}

	all.Changed, err = o.apply(ctx, o.Seqs...)
	if err != nil {
		return all, err
	}

	c.explainUnchanged(ctx, o, &all, seqs, before, all.Changed)
	return all, nil
}

// applyToMatching scans the order's list, and applies the action to the confirmed messages that match
// the filter. If it stops at a limit, the result has the cursor at which to continue.
func (c *console) applyToMatching(ctx context.Context, o order, s *searcher) (all changeResult, err error) {
	deadline := time.Now().Add(changeTime)
	chunkSize := outboxstore.MaxPage
	if o.Name == "cancel" {
		chunkSize = 1 // each message takes a transaction, so check the time after each
	}

	all.seen = map[int64]bool{}
	err = c.walk(ctx, o.box, o.listToScan(s), o.settled(), s, func(found []row, end cursor) (bool, error) {
		rest := slices.DeleteFunc(o.taken(found), func(r row) bool { return all.seen[r.Seq] })
		for len(rest) > 0 {
			chunk := rest[:min(len(rest), chunkSize)]
			rest = rest[len(chunk):]

			rows, skipped := o.withoutReused(chunk)
			all.Skipped += skipped
			all.addIDs(rows)

			seqs := make([]int64, len(rows))
			for i, r := range rows {
				seqs[i] = r.Seq
				if !o.Dead() {
					all.seen[r.Seq] = true
				}
			}

			if err := c.applyChunk(ctx, o, &all, seqs, rows); err != nil {
				return false, err
			}

			if len(rest) > 0 && time.Now().After(deadline) {
				all.next = chunk[len(chunk)-1].cursor()
				return false, nil
			}
		}

		all.next = end
		return time.Now().Before(deadline), nil
	})
	if err != nil {
		all.next = cursor{} // the result page offers no Continue button after an error
		return all, err
	}

	return all, nil
}

// applyChunk applies the action to the messages seqs, whose rows are before, and adds the result to
// all.
func (c *console) applyChunk(ctx context.Context, o order, all *changeResult, seqs []int64, before []row) error {
	if o.Name == "cancel" {
		return c.cancelEach(ctx, o.box, all, seqs)
	}

	// The counts include the changes that the store committed before an error.
	changed, err := o.apply(ctx, seqs...)
	all.Asked += changed.Asked
	all.Changed.Changed += changed.Changed
	if err != nil {
		return err
	}

	c.explainUnchanged(ctx, o, all, seqs, before, changed)
	return nil
}

func (d *changeResult) addIDs(rows []row) {
	for _, r := range rows[:min(len(rows), maxLoggedIDs-len(d.ids))] {
		d.ids = append(d.ids, r.MessageID)
	}
}
