package console

import (
	"context"
	"net/http"

	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// This file serves the confirmation page. The page counts the messages that an action would change, and records them
// in its form, so that the action skips messages that arrive later.

// serveConfirm serves the confirmation page of an action.
func (c *console) serveConfirm(w http.ResponseWriter, r *http.Request, a Access) {
	o, err := c.parseWorkOrder(r.URL.Query())
	if err != nil {
		c.writeInvalidOrder(w, r, a, o, err)
		return
	}
	if !o.isPermittedFor(a) {
		c.writeForbidden(w, r, a, "") // this request only reads, so there is no attempted change to log
		return
	}

	c.writeConfirmation(w, r, a, o, nil) // no earlier confirmation was rejected
}

// writeConfirmation renders the confirmation page, with the number of affected messages and a sample. If
// rejection is not nil, the page shows it as the reason why the previous confirmation was rejected.
func (c *console) writeConfirmation(w http.ResponseWriter, r *http.Request, a Access, o workOrder, rejection error) {
	extendWriteDeadline(w)
	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	// Record the highest message number, so that the action skips the messages that are stored after this point. A
	// selection by number needs no such limit, and a work order from an earlier confirmation page already has one.
	if o.confirmed.Last == 0 && len(o.Seqs) == 0 {
		last, err := o.box.LastNumber(ctx)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}
		o.confirmed.Last = last
	}

	// The search gets half of the timeout, so that it normally stops between queries, and can be continued. It
	// prepares excerpts only for the sample.
	s := newSearcher(c, o.box, o.filter, c.cfg.Timeout/2, operator.SampleSize)
	count, err := o.forOperator(s).Count(r.Context(), operator.CountOptions{
		From:         o.countFrom,
		CountTimeout: c.cfg.Timeout,
		ListTimeout:  max(changeTimeLimit, c.cfg.Timeout), // listing may take as long as an action
	})
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	count.Skipped.Add(o.skippedBeforeCountFrom)
	sample := s.withExcerpts(count.Sample)

	ctx, cancel = context.WithTimeout(r.Context(), c.cfg.Timeout) // counting may have used the whole timeout
	defer cancel()

	t, _ := lookupTab(o.box, o.listState) // a work order names an existing list

	o = o.withCount(count)
	moreMayMatch := !count.UncountedAfter.IsZero()

	var previews map[int64]preview
	if s != nil { // show why the messages match
		sources, readErr := c.readPreviewSources(ctx, o.box, sample, a)
		previews = c.buildPreviews(ctx, sources, readErr)
	}

	// If the action applies to none of the selected messages, the page gives the reason for each.
	var unchanged []string
	if count.Total == 0 {
		unchanged = o.explainUnchanged(count.Ineligible)
	}

	status := http.StatusOK
	if rejection != nil {
		status = http.StatusBadRequest
	}

	// If the page shows every match, the action takes their numbers instead of searching again.
	showsEveryMatch := !moreMayMatch && count.Total == len(sample)
	byNumber := s != nil && len(o.Seqs) == 0 && showsEveryMatch

	skips := "skips"
	if moreMayMatch {
		skips = "skips at least"
	}

	c.render(w, r, a, status, "confirm", o.Phrase("messages"), map[string]any{
		"Order":     o,
		"Count":     count.Total,
		"More":      moreMayMatch,
		"First":     sample,
		"Typed":     o.Destructive && (count.Total > maxWithoutTyping || moreMayMatch), // the user must type the count
		"Fault":     rejection,
		"Tab":       t,
		"Listed":    len(o.confirmed.Listed),
		"Unchanged": unchanged,
		"LeftOut":   len(count.Ineligible),
		"Risky":     listRiskCounts(count.Risky),
		"Skips":     skips,
		"Skipped":   listRiskCounts(count.Skipped),
		"Previews":  previews,
		"Search":    s,
		"Reached":   t.describePosition(count.UncountedAfter),
		"ByNumber":  byNumber,
	})
}

// withCount returns o with the result of counting. The confirmation page encodes o in its form and links, which is how
// the next request learns what the user has seen.
func (o workOrder) withCount(count operator.Count) workOrder {
	// A rejected confirmation is counted again, so drop the numbers that its form had.
	o.confirmed.Listed = nil
	o.confirmed.UnlistedAfter = operator.Cursor{}

	switch {
	case count.Total == 0 && !count.UncountedAfter.IsZero():
		// The page offers to continue searching.
		o.countFrom = count.UncountedAfter
		o.skippedBeforeCountFrom = count.Skipped

	case count.Total == 0:
		// There is nothing to confirm.

	case len(o.Seqs) == 0:
		o.confirmed = count.Confirmed

	default:
		// Drop the messages that the page has not counted, because the action may apply to them later.
		o.Seqs = count.Seqs
	}

	return o
}
