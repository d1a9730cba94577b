package console

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file serves the confirmation page. The page counts the messages that an action would change,
// and lists their numbers in its form, so that the action skips messages that arrive later.
//
// This file keeps counting and listing apart. Counting gives the number that the user sees, and may stop early
// with a lower bound. Listing records message numbers in [workOrder.listed]. A searcher, s, compares payloads and
// metadata, and is nil if the filter has no search. A "reused-" row is a dead message that arrived with the ID of
// another message, so that its replay may repeat that message's effect.

const (
	// countTime is how long the confirmation page counts dead messages. It counts for longer if it
	// has not yet found a match.
	countTime = 150 * time.Millisecond
	// sampleSize is the number of sample messages on the confirmation page.
	sampleSize = 5
	// maxListed ends the listing of numbers, so that the form typically has less than the 1 MiB that
	// many proxies allow.
	maxListed = 500_000
)

// confirmationCount describes the messages that an order applies to.
type confirmationCount struct {
	n      int   // the count that the page shows; a lower bound if next is set
	sample []row // the first messages, at most sampleSize
	// reused is the number of "reused-" rows, of which the page warns. A replay of selected messages includes them,
	// and so does n. A replay of all matching messages skips them, and n omits them.
	reused int
	next   cursor // where counting stopped, if more messages may match

	listed numberSet // the numbers for workOrder.listed; nil if the user has selected the messages
	rest   cursor    // where listing stopped, if before the end
}

// add counts rows, and fills the sample from them.
func (t *confirmationCount) add(rows []row) {
	t.n += len(rows)
	t.sample = append(t.sample, rows[:min(len(rows), sampleSize-len(t.sample))]...)
}

// count describes the messages that o applies to now. It applies its own time limits.
//
// The action must skip the messages that enter the list after the user has seen the page. No column records when an
// unfinished message entered a list, so count lists all their numbers, even after counting has stopped.
//
// The dead list is ordered by the time of death, which excludes most later messages. But a message can die before the
// page is loaded, and its transaction can commit afterward. It then appears among the newest dead messages, although
// the user never saw it. count therefore lists the newest numbers of that list too.
func (c *console) count(ctx context.Context, o workOrder, s *searcher) (confirmationCount, error) {
	switch {
	case len(o.Seqs) > 0:
		ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
		defer cancel()
		return o.countSelected(ctx)
	case s == nil && !o.Dead():
		return c.countByListing(ctx, o)
	default:
		return c.countUpToLimit(ctx, o, s)
	}
}

// countByListing counts unfinished messages without a search. All their numbers must be listed
// anyway, so that list gives the count.
func (c *console) countByListing(ctx context.Context, o workOrder) (all confirmationCount, err error) {
	// o.countFrom is zero, unless the user continues where an earlier confirmation page has stopped.
	all.rest = o.countFrom
	err = c.listRest(ctx, o, o.listToScan(nil), &all, all.add)

	all.n = len(all.listed) // a scan can find a message twice, so the number of rows may be higher
	if all.n == 0 {
		// If listing stopped before it found a message, the page offers to continue from there.
		all.next = all.rest
	}

	return all, err
}

// countUpToLimit counts dead messages or the matches of a search, until it reaches a limit of count
// or time.
func (c *console) countUpToLimit(ctx context.Context, o workOrder, s *searcher) (all confirmationCount, err error) {
	counting, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()

	t, _ := tabOf(o.box, o.state)

	// o.settled is the filter with its time limits fixed at the confirmation. o.taken, below, removes the rows that
	// the action cannot change, or that arrived later.
	began := time.Now()
	f := o.settled()

	// Continue where an earlier request stopped without finding a match.
	f.after = cmp.Or(o.countFrom, f.after)
	all.reused = o.reusedBeforeCountFrom

	var seqs []int64
	err = c.walk(counting, o.box, t, f, s, func(found []row, end cursor) (bool, error) {
		rows, skipped := o.withoutReused(o.taken(found))
		all.add(rows)
		seqs = appendNumbers(seqs, rows)
		all.reused += skipped
		all.next = end

		// countTime applies only after the first match, because the page has nothing to confirm without one. It
		// does not apply to a search, which has its own time limit.
		hasTime := all.n == 0 || s != nil || time.Since(began) < countTime
		return all.n < maxCounted && hasTime, nil
	})

	more := !all.next.isZero()

	// A search that times out after some progress is not an error. The page reports its count as incomplete.
	searchCanContinue := s != nil && more && timedOut(counting, err)
	if err != nil && !searchCanContinue {
		return all, err
	}

	all.listed = numberSetOf(seqs)
	all.rest = all.next
	if all.n == 0 || !more || o.Dead() {
		return all, nil
	}

	// A search of unfinished messages has stopped early. List the remaining numbers without searching them. The
	// content of a number never changes, so the action gets the same matches when it searches them later.
	err = c.listRest(ctx, o, t, &all, func([]row) {})
	return all, err
}

// listRest adds the numbers that follow all.rest in the list t to all.listed, and passes their rows to the function
// each. It ignores the search. It stops at the end of the list, at maxListed numbers or at its timeout, and advances
// all.rest to that position, which is zero at the end of the list.
//
// Listing may take as long as an action, even if Config.Timeout is shorter. A timeout is an error only if there is no
// progress to report.
func (c *console) listRest(ctx context.Context, o workOrder, t tab, all *confirmationCount, each func([]row)) error {
	ctx, cancel := context.WithTimeout(ctx, max(changeTime, c.cfg.Timeout))
	defer cancel()

	f := o.settled()
	seqs := []int64(all.listed)
	f.after = all.rest

	err := c.walk(ctx, o.box, t, f, nil, func(found []row, end cursor) (bool, error) {
		rows := o.taken(found)
		each(rows)
		seqs = appendNumbers(seqs, rows)
		all.rest = end
		return len(seqs) < maxListed, nil
	})

	all.listed = numberSetOf(seqs)

	progressed := len(seqs) > 0 || all.rest != f.after
	if timedOut(ctx, err) && progressed {
		return nil
	}

	return err
}

// appendNumbers appends the message number of each row to seqs.
func appendNumbers(seqs []int64, rows []row) []int64 {
	for _, r := range rows {
		seqs = append(seqs, r.Seq)
	}
	return seqs
}

// countSelected describes the messages that the user has selected by number.
func (o workOrder) countSelected(ctx context.Context) (all confirmationCount, err error) {
	seqs := o.Seqs

	// Reading the sample is enough, except for a replay, whose page must warn of every "reused-" row in the
	// selection.
	if o.Name != "replay" {
		seqs = seqs[:min(len(seqs), sampleSize)]
	}

	rows, err := o.box.readRows(ctx, seqs)
	if err != nil {
		return all, err
	}

	rows = o.allowedByState(rows)
	all.add(rows)

	// Only the first sampleSize messages may have been read, so the states of the others can be unknown. A larger
	// selection is therefore counted in full, including messages that the action will not change.
	if len(o.Seqs) > sampleSize {
		all.n = len(o.Seqs)
	}
	all.reused = o.reusedIn(rows...)

	return all, nil
}

// serveConfirm serves the confirmation page of an action.
func (c *console) serveConfirm(w http.ResponseWriter, r *http.Request, a Access) {
	o, err := c.parseWorkOrder(r.URL.Query())
	if err != nil {
		c.writeError(w, r, a, http.StatusBadRequest, "Nothing was changed.", err.Error())
		return
	}
	if !o.allows(a) {
		c.writeForbidden(w, r, a, "")
		return
	}

	c.writeConfirmation(w, r, a, o, nil)
}

// writeConfirmation renders the confirmation page, with the number of affected messages and a sample. If
// rejection is not nil, the page shows it as the reason why the previous confirmation was rejected.
func (c *console) writeConfirmation(w http.ResponseWriter, r *http.Request, a Access, o workOrder, rejection error) {
	extendWriteDeadline(w)
	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	// A rejected confirmation is counted again, so drop the numbers that its form had.
	o.listed = nil
	o.rest = cursor{}

	// Record the highest message number, so that the action skips the messages that are stored after this point. A
	// selection by number needs no such limit, and an order from an earlier confirmation page already has one.
	if o.Last == 0 && len(o.Seqs) == 0 {
		last, err := o.box.lastNumber(ctx)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}
		o.Last = last
	}

	// The search pauses after half of the timeout, so that it normally stops between queries, and can be continued. It
	// prepares excerpts only for the sample.
	s := newSearcher(c, o.box, o.filter, c.cfg.Timeout/2, sampleSize)
	all, err := c.count(r.Context(), o, s)
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	ctx, cancel = context.WithTimeout(r.Context(), c.cfg.Timeout) // counting may have used the whole timeout
	defer cancel()

	t, _ := tabOf(o.box, o.state)

	// Without the indexes of migration 5, a list can omit messages. The action would omit them too, so the page
	// warns.
	cut, err := c.listMayBeCut(ctx, o.box, t, o.filter)
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	// The page's form and links encode the order, so record in it what was counted.
	more := !all.next.isZero()
	switch {
	case all.n == 0 && more: // the page offers to continue searching
		o.countFrom = all.next
		o.reusedBeforeCountFrom = all.reused
	case all.n == 0: // there is nothing to confirm
	case len(o.Seqs) == 0: // restrict the action to the messages that are in the list now
		o.listed = all.listed
		o.rest = all.rest
	case all.n == len(all.sample): // the sample has every selected message that the action applies to; drop the others
		o.Seqs = appendNumbers(nil, all.sample)
	}

	var previews map[int64]preview
	if s != nil { // show why the messages match
		sources, readErr := c.readPreviewSources(ctx, o.box, all.sample, a)
		previews = c.buildPreviews(ctx, sources, readErr)
	}

	// If the action applies to none of the selected messages, the page gives the reason for each. No action has run,
	// so explainUnchanged gets the result that one would have had: all asked, none changed.
	var none changeResult
	if all.n == 0 {
		c.explainUnchanged(ctx, o, &none, o.Seqs, nil, outboxstore.Changed{Asked: len(o.Seqs)})
	}

	status := http.StatusOK
	if rejection != nil {
		status = http.StatusBadRequest
	}

	// If the page shows every match, the action takes their numbers instead of searching again.
	byNumber := s != nil && len(o.Seqs) == 0 && !more && all.n == len(all.sample)

	c.render(w, r, a, status, "confirm", o.Phrase("messages"), map[string]any{
		"Order":     o,
		"Count":     all.n,
		"More":      more,
		"First":     all.sample,
		"Typed":     o.Destructive && (all.n > maxWithoutTyping || more),
		"Fault":     rejection,
		"Tab":       t,
		"Cut":       cut && len(o.Seqs) == 0,
		"Listed":    len(o.listed),
		"Unchanged": none.Unchanged,
		"Reused":    all.reused,
		"Previews":  previews,
		"Search":    s,
		"Reached":   t.reached(all.next),
		"ByNumber":  byNumber,
	})
}
