package console

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const (
	// countTime is how long the confirmation page counts dead messages. It counts for longer if it
	// has not yet found a match.
	countTime = 150 * time.Millisecond
	// shown is the number of sample messages on the confirmation page.
	shown = 5
	// maxListed ends the listing of numbers, so that the form typically has less than the 1 MiB that
	// many proxies allow.
	maxListed = 500_000
)

// tally describes the messages that an order applies to.
type tally struct {
	n     int
	first []row // a sample
	// reused is the number of "reused-" rows that a replay includes if they are selected by number,
	// and otherwise skips.
	reused int
	next   place // where counting stopped, if more messages may match

	listed numbers // see order.listed; nil for a selection
	rest   place   // where listing stopped, if before the end
}

func (t *tally) add(rows []row) {
	t.n += len(rows)
	t.first = append(t.first, rows[:min(len(rows), shown-len(t.first))]...)
}

// count describes the messages that o applies to now. It applies its own time limits.
//
// No column records when an unfinished message entered a list, so count lists their numbers beyond
// the limits of counting. A dead list is ordered by that time, so its newest numbers suffice.
func (c *console) count(ctx context.Context, o order, s *searcher) (all tally, err error) {
	if s == nil && !o.Dead() && len(o.Seqs) == 0 {
		all.rest = o.countFrom
		err = c.listRest(ctx, o, o.source(nil), &all, all.add)

		all.n = len(all.listed)
		if all.n == 0 { // a scan can find a message twice
			all.next = all.rest
		}

		return all, err
	}

	counting, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()

	if len(o.Seqs) > 0 {
		return o.countSelected(counting)
	}

	t, _ := tabOf(o.box, o.state)
	began := time.Now()
	f := o.settled()
	f.after = cmp.Or(o.countFrom, f.after)

	all.reused = o.reusedEarlier
	var seqs []int64
	err = c.walk(counting, o.box, t, f, s, func(found []row, end place) (bool, error) {
		rows, skipped := o.withoutReused(o.taken(found))
		all.add(rows)
		seqs = appendNumbers(seqs, rows)
		all.reused = all.reused + skipped
		all.next = end
		return all.n < counted && (all.n == 0 || s != nil || time.Since(began) < countTime), nil
	})

	more := all.next != place{}
	if paused := s != nil && more && timedOut(counting, err); err != nil && !paused {
		return all, err
	}

	all.listed = numbersOf(seqs)
	all.rest = all.next

	if all.n == 0 || !more || o.Dead() {
		return all, nil
	}

	// The content of a number never changes, so the action can search the rest later.
	return all, c.listRest(ctx, o, t, &all, func([]row) {})
}

// listRest adds the numbers that follow all.rest in the list t to all.listed, and passes their rows to
// the callback. It ignores the search. A timeout is an error only if there is no progress to report.
func (c *console) listRest(ctx context.Context, o order, t tab, all *tally, each func([]row)) error {
	ctx, cancel := context.WithTimeout(ctx, max(changeTime, c.cfg.Timeout))
	defer cancel()

	f := o.settled()
	seqs := []int64(all.listed)
	f.after = all.rest

	err := c.walk(ctx, o.box, t, f, nil, func(found []row, end place) (bool, error) {
		rows := o.taken(found)
		each(rows)
		seqs = appendNumbers(seqs, rows)
		all.rest = end
		return len(seqs) < maxListed, nil
	})

	all.listed = numbersOf(seqs)
	if timedOut(ctx, err) && (len(seqs) > 0 || all.rest != f.after) {
		return nil
	}

	return err
}

func appendNumbers(seqs []int64, rows []row) []int64 {
	for _, r := range rows {
		seqs = append(seqs, r.Seq)
	}
	return seqs
}

// countSelected describes the messages that the user has selected by number.
func (o order) countSelected(ctx context.Context) (all tally, err error) {
	seqs := o.Seqs
	if o.Name != "replay" { // a replay must find every "reused-" row
		seqs = seqs[:min(len(seqs), shown)]
	}

	rows, err := o.box.rows(ctx, seqs)
	rows = o.applicable(rows)
	all.add(rows)

	if len(o.Seqs) > shown {
		all.n = len(o.Seqs)
	}

	all.reused = o.reusedIn(rows...)
	return all, err
}

// confirm serves the confirmation page of an action.
func (c *console) confirm(w http.ResponseWriter, r *http.Request, a Access) {
	o, err := c.parseOrder(r.URL.Query())
	switch {
	case err != nil:
		c.refuse(w, r, a, http.StatusBadRequest, "Nothing was changed.", err.Error())
		return
	case !o.allows(a):
		c.forbid(w, r, a, "")
		return
	}

	c.question(w, r, a, o, nil)
}

// question renders the confirmation page, with the number of affected messages and a sample. If
// fault is not nil, the page shows it as the reason why the previous confirmation was rejected.
func (c *console) question(w http.ResponseWriter, r *http.Request, a Access, o order, fault error) {
	answerLater(w)
	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	// a rejected confirmation is counted again
	o.listed = nil
	o.rest = place{}

	var err error
	if o.Last == 0 && len(o.Seqs) == 0 {
		o.Last, err = o.box.last(ctx)
	}

	var all tally
	s := newSearcher(c, o.box, o.filter, c.cfg.Timeout/2, shown)

	if err == nil {
		all, err = c.count(r.Context(), o, s)
	}
	if err != nil {
		c.failed(ctx, w, r, a, err)
		return
	}

	ctx, cancel = context.WithTimeout(r.Context(), c.cfg.Timeout) // counting may have used the whole timeout
	defer cancel()

	t, _ := tabOf(o.box, o.state)
	cut, err := c.cut(ctx, o.box, t, o.filter)
	if err != nil {
		c.failed(ctx, w, r, a, err)
		return
	}

	more := all.next != place{}
	switch {
	case all.n == 0 && more:
		o.countFrom = all.next
		o.reusedEarlier = all.reused
	case all.n == 0:
	case len(o.Seqs) == 0:
		o.listed = all.listed
		o.rest = all.rest
	case all.n == len(all.first): // omit the selected messages that the page does not count
		o.Seqs = appendNumbers(nil, all.first)
	}

	var previews map[int64]preview
	if s != nil { // show why the messages match
		heads, unread := c.heads(ctx, o.box, all.first, a)
		previews = c.previews(ctx, heads, unread)
	}

	var none did
	if all.n == 0 {
		c.explain(ctx, o, &none, o.Seqs, nil, outboxstore.Changed{Asked: len(o.Seqs)})
	}

	status := http.StatusOK
	if fault != nil {
		status = http.StatusBadRequest
	}

	c.write(w, r, a, status, "confirm", o.Phrase("messages"), map[string]any{
		"Order": o, "Count": all.n, "More": more, "First": all.first, "Typed": o.Loses && (all.n > typedAbove || more), "Fault": fault, "Tab": t,
		"Cut": cut && len(o.Seqs) == 0, "Listed": len(o.listed),
		"Unchanged": none.Unchanged, "Reused": all.reused, "Previews": previews, "Search": s, "Reached": t.reached(all.next),
		// If the page shows every match, the action takes their numbers instead of searching again.
		"ByNumber": s != nil && len(o.Seqs) == 0 && !more && all.n == len(all.first),
	})
}
