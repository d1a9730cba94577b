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
// with a lower bound. Listing records message numbers in [workOrder.listedSeqs]. A searcher, s, compares payloads and
// metadata, and is nil if the filter has no search. A "reused-" row is a dead message that arrived with the ID of
// another message, so that its replay may repeat that message's effect.

const (
	// countTimeLimit is how long the confirmation page counts dead messages. It counts for longer if it
	// has not yet found a match.
	countTimeLimit = 150 * time.Millisecond
	// sampleSize is the number of sample messages on the confirmation page.
	sampleSize = 5
	// maxListedNumbers ends the listing of numbers, so that the form typically has less than the 1 MiB that
	// many proxies allow.
	maxListedNumbers = 500_000
)

// confirmationCount describes the messages that a work order applies to.
type confirmationCount struct {
	total  int   // the count that the page shows; a lower bound if uncountedAfter is set
	sample []row // the first messages, at most sampleSize
	// reusedRows is the number of "reused-" rows, of which the page warns. A replay of selected messages includes them,
	// and so does total. A replay of all matching messages skips them, and total omits them.
	reusedRows     int
	uncountedAfter cursor // where counting stopped, if more messages may match

	listedSeqs    numberSet // the numbers for workOrder.listedSeqs; nil if the user has selected the messages
	unlistedAfter cursor    // where listing stopped, if before the end
}

// add counts rows, and fills the sample from them.
func (count *confirmationCount) add(rows []row) {
	count.total += len(rows)
	count.sample = append(count.sample, rows[:min(len(rows), sampleSize-len(count.sample))]...)
}

// countForConfirmation describes the messages that o applies to now. It applies its own time limits.
//
// The action must skip the messages that enter the list after the user has seen the page. No column records when an
// unfinished message entered a list, so this function lists all their numbers, even after counting has stopped.
//
// The dead list is ordered by the time of death, which excludes most later messages. But a message can die before the
// page is loaded, and its transaction can commit afterward. It then appears among the newest dead messages, although
// the user never saw it. This function therefore also lists the numbers of the dead messages that it counts.
func (c *console) countForConfirmation(ctx context.Context, o workOrder, s *searcher) (confirmationCount, error) {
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
func (c *console) countByListing(ctx context.Context, o workOrder) (count confirmationCount, err error) {
	// o.countFrom is zero, unless the user continues where an earlier confirmation page has stopped.
	count.unlistedAfter = o.countFrom
	err = c.listRemainingNumbers(ctx, o, o.listToScan(nil), &count, count.add) // nil: there is no searcher

	count.total = len(count.listedSeqs) // a scan can find a message twice, so the number of rows may be higher
	if count.total == 0 {
		// If listing stopped before it found a message, the page offers to continue from there.
		count.uncountedAfter = count.unlistedAfter
	}

	return count, err
}

// countUpToLimit counts dead messages or the matches of a search, until it reaches maxCounted or a time limit. It
// also lists their numbers.
func (c *console) countUpToLimit(ctx context.Context, o workOrder, s *searcher) (count confirmationCount, err error) {
	counting, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()

	t, _ := lookupTab(o.box, o.listState) // a work order names an existing list

	began := time.Now()
	f := o.filterAtConfirmation()

	// Continue where an earlier request stopped without finding a match.
	f.after = cmp.Or(o.countFrom, f.after)
	count.reusedRows = o.reusedBeforeCountFrom

	var seqs []int64
	err = c.scanInSteps(counting, o.box, t, f, s, func(found []row, end cursor) (bool, error) {
		if o.Name == "replay" {
			if err := o.box.markDisplaced(counting, found); err != nil {
				return false, err
			}
		}

		rows, skipped := o.withoutReused(o.keepConfirmedRows(found))
		count.add(rows)
		seqs = appendNumbers(seqs, rows)
		count.reusedRows += skipped
		count.uncountedAfter = end

		// countTimeLimit applies only after the first match, because the page has nothing to confirm without one. It
		// does not apply to a search, which has its own time limit.
		hasTime := count.total == 0 || s != nil || time.Since(began) < countTimeLimit
		return count.total < maxCounted && hasTime, nil
	})

	moreMayMatch := !count.uncountedAfter.isZero()

	// A search that times out after some progress is not an error. The page reports its count as incomplete.
	searchCanContinue := s != nil && moreMayMatch && timedOut(counting, err)
	if err != nil && !searchCanContinue {
		return count, err
	}

	count.listedSeqs = numberSetOf(seqs)
	count.unlistedAfter = count.uncountedAfter
	if count.total == 0 || !moreMayMatch || o.Dead() {
		return count, nil
	}

	// A search of unfinished messages has stopped early. List the remaining numbers without searching them. The
	// content of a number never changes, so the action gets the same matches when it searches them later.
	err = c.listRemainingNumbers(ctx, o, t, &count, func([]row) {})
	return count, err
}

// listRemainingNumbers adds the numbers that follow count.unlistedAfter in the list t to count.listedSeqs, and passes
// their rows to the function each. It ignores the search. It stops at the end of the list, at maxListedNumbers numbers
// or at its timeout, and advances count.unlistedAfter to that position, which is zero at the end of the list.
//
// Listing may take as long as an action, even if Config.Timeout is shorter. A timeout is an error only if there is no
// progress to report.
func (c *console) listRemainingNumbers(
	ctx context.Context, o workOrder, t tab, count *confirmationCount, each func([]row),
) error {
	ctx, cancel := context.WithTimeout(ctx, max(changeTimeLimit, c.cfg.Timeout))
	defer cancel()

	f := o.filterAtConfirmation()
	seqs := []int64(count.listedSeqs)
	f.after = count.unlistedAfter

	// Without a searcher, the scan returns the rows whatever their payload and metadata.
	err := c.scanInSteps(ctx, o.box, t, f, nil, func(found []row, end cursor) (bool, error) {
		rows := o.keepConfirmedRows(found)
		each(rows)
		seqs = appendNumbers(seqs, rows)
		count.unlistedAfter = end
		return len(seqs) < maxListedNumbers, nil
	})

	count.listedSeqs = numberSetOf(seqs)

	progressed := len(seqs) > 0 || count.unlistedAfter != f.after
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
func (o workOrder) countSelected(ctx context.Context) (count confirmationCount, err error) {
	seqs := o.Seqs

	// Reading the sample is enough, except for a replay, whose page must warn of every "reused-" row in the
	// selection.
	if o.Name != "replay" {
		seqs = seqs[:min(len(seqs), sampleSize)]
	}

	rows, err := o.box.readRows(ctx, seqs)
	if err != nil {
		return count, err
	}

	rows = o.rowsInApplicableState(rows)
	count.add(rows)

	// Only the first sampleSize messages may have been read, so the states of the others can be unknown. A larger
	// selection is therefore counted in full, including messages that the action will not change.
	if len(o.Seqs) > sampleSize {
		count.total = len(o.Seqs)
	}
	count.reusedRows = o.countReused(rows...)

	return count, nil
}

// serveConfirm serves the confirmation page of an action.
func (c *console) serveConfirm(w http.ResponseWriter, r *http.Request, a Access) {
	o, err := c.parseWorkOrder(r.URL.Query())
	if err != nil {
		c.writeError(w, r, a, http.StatusBadRequest, "Nothing was changed.", err.Error())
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

	// A rejected confirmation is counted again, so drop the numbers that its form had.
	o.listedSeqs = nil
	o.unlistedAfter = cursor{}

	// Record the highest message number, so that the action skips the messages that are stored after this point. A
	// selection by number needs no such limit, and a work order from an earlier confirmation page already has one.
	if o.Last == 0 && len(o.Seqs) == 0 {
		last, err := o.box.lastNumber(ctx)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}
		o.Last = last
	}

	// The search gets half of the timeout, so that it normally stops between queries, and can be continued. It
	// prepares excerpts only for the sample.
	s := newSearcher(c, o.box, o.filter, c.cfg.Timeout/2, sampleSize)
	count, err := c.countForConfirmation(r.Context(), o, s)
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	ctx, cancel = context.WithTimeout(r.Context(), c.cfg.Timeout) // counting may have used the whole timeout
	defer cancel()

	t, _ := lookupTab(o.box, o.listState) // a work order names an existing list

	o = o.withCount(count)
	moreMayMatch := !count.uncountedAfter.isZero()

	var previews map[int64]preview
	if s != nil { // show why the messages match
		sources, readErr := c.readPreviewSources(ctx, o.box, count.sample, a)
		previews = c.buildPreviews(ctx, sources, readErr)
	}

	// If the action applies to none of the selected messages, the page gives the reason for each. No action has run,
	// so explainUnchanged gets no earlier rows, and the counts that an action would have had: all asked, none changed.
	var explained changeResult
	if count.total == 0 {
		c.explainUnchanged(ctx, o, &explained, o.Seqs, nil, outboxstore.Changed{Asked: len(o.Seqs)})
	}

	status := http.StatusOK
	if rejection != nil {
		status = http.StatusBadRequest
	}

	// If the page shows every match, the action takes their numbers instead of searching again.
	showsEveryMatch := !moreMayMatch && count.total == len(count.sample)
	byNumber := s != nil && len(o.Seqs) == 0 && showsEveryMatch

	c.render(w, r, a, status, "confirm", o.Phrase("messages"), map[string]any{
		"Order":     o,
		"Count":     count.total,
		"More":      moreMayMatch,
		"First":     count.sample,
		"Typed":     o.Destructive && (count.total > maxWithoutTyping || moreMayMatch), // the user must type the count
		"Fault":     rejection,
		"Tab":       t,
		"Listed":    len(o.listedSeqs),
		"Unchanged": explained.Unchanged,
		"Reused":    count.reusedRows,
		"Previews":  previews,
		"Search":    s,
		"Reached":   t.describePosition(count.uncountedAfter),
		"ByNumber":  byNumber,
	})
}

// withCount returns o with the result of counting. The confirmation page encodes o in its form and links, which is how
// the next request learns what the user has seen.
func (o workOrder) withCount(count confirmationCount) workOrder {
	switch {
	case count.total == 0 && !count.uncountedAfter.isZero():
		// The page offers to continue searching.
		o.countFrom = count.uncountedAfter
		o.reusedBeforeCountFrom = count.reusedRows

	case count.total == 0:
		// There is nothing to confirm.

	case len(o.Seqs) == 0:
		// Restrict the action to the messages that are in the list now.
		o.listedSeqs = count.listedSeqs
		o.unlistedAfter = count.unlistedAfter

	case count.total == len(count.sample):
		// The sample has every selected message that the action applies to, so drop the others.
		o.Seqs = appendNumbers(nil, count.sample)
	}

	return o
}
