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
	// named is the maximum number of message IDs in a log line.
	named = 20
)

// readForm parses the request's form and reports whether it succeeded. On failure it responds with
// an error page.
func (c *console) readForm(w http.ResponseWriter, r *http.Request, a Access) bool {
	err := r.ParseForm()
	var tooLong *http.MaxBytesError
	switch {
	case errors.As(err, &tooLong):
		c.refuse(w, r, a, http.StatusRequestEntityTooLarge, "Nothing was changed.", fmt.Sprintf("The console accepts forms of up to %d MiB. To save a larger payload, run: watermill-inbox inbox|outbox edit NUMBER --payload FILE", tooLong.Limit>>20))
	case err != nil:
		c.refuse(w, r, a, http.StatusBadRequest, "Nothing was changed.", err.Error())
	}

	return err == nil
}

// change runs an action. The result page reports how many messages were changed, and the state of
// those that were not.
func (c *console) change(w http.ResponseWriter, r *http.Request, a Access) {
	if !c.readForm(w, r, a) {
		return
	}

	o, err := c.parseOrder(r.PostForm)
	switch {
	case err != nil:
		c.refuse(w, r, a, http.StatusBadRequest, "Nothing was changed.", err.Error())
		return
	case !o.allows(a):
		c.forbid(w, r, a, o.Name+" "+o.box.name)
		return
	}

	if o.Loses && o.filter.after == (place{}) { // a continued action is already confirmed
		if err := sure(r.PostForm); err != nil {
			c.question(w, r, a, o, err)
			return
		}
	}

	answerLater(w)
	s := newSearcher(c, o.box, o.filter, changeTime, 0)
	did, err := c.carryOut(r.Context(), o, s)

	fields := watermill.LogFields{"asked": did.Asked, "changed": did.Changed.Changed}
	if len(o.Seqs) > 0 {
		fields["numbers"] = fmt.Sprint(o.Seqs)
	} else {
		fields["filter"] = string(o.filter.logged().Query())
	}

	if len(did.ids) > 0 {
		fields["message_uuids"] = strings.Join(did.ids, " ")
	}

	c.audit(a, o.Name, o.box, fields, err)
	status := http.StatusOK
	why := ""
	if err != nil {
		status, why = problem(err)
	}

	o.Asked = o.Asked + did.Asked
	o.Ended = o.Ended + did.Changed.Changed
	o.filter.after = did.next
	o.Skipped += did.Skipped

	if o.listed != nil { // a retried message can fail again before the user continues
		o.listed = slices.DeleteFunc(o.listed, func(seq int64) bool { return did.seen[seq] })
		if len(o.listed) == 0 {
			did.next = place{}
		}
	}

	reload := o.Back()
	if len(did.ids) == 1 && !o.Loses && did.next == (place{}) {
		reload = "find?" + query("id", did.ids[0])
	}

	c.write(w, r, a, status, "changed", o.Phrase("messages"), map[string]any{
		"Order": o, "More": did.next != (place{}), "IDs": did.ids, "Failed": why, "Search": s, "Reached": did.next.seq,
		"Unchanged": did.Unchanged, "Others": did.Asked - did.Changed.Changed - len(did.Unchanged), "Reload": reload,
	})
}

// answerLater extends the write deadline. Otherwise the server's WriteTimeout could cut off the
// result page, and the user would not learn what was changed.
func answerLater(w http.ResponseWriter) {
	// The error is ignored, because some ResponseWriters do not support deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(changeTime + time.Minute))
}

// sure returns an error unless the form confirms a discard or a cancellation. The user must have
// typed the message count if it exceeds typedAbove or if counting was incomplete.
func sure(form url.Values) error {
	n, err := strconv.Atoi(form.Get("count"))
	if err != nil {
		return errors.New("this action requires confirmation; use the button below")
	}

	many := n > typedAbove || form.Get("more") != ""
	if typed := strings.NewReplacer(",", "", ".", "", " ", "", "+", "").Replace(form.Get("typed")); many && typed != strconv.Itoa(n) {
		return errors.New("type the number of messages to confirm") // the page counts them again
	}

	return nil
}

// did is the result of one request.
type did struct {
	outboxstore.Changed
	ids  []string // the IDs of the first messages, for the log
	next place    // where to continue, if the request reached a limit
	// seen holds the unfinished messages that the action has reached. A retried message that fails
	// again gets a later due time, so the scan can reach it twice.
	seen map[int64]bool

	Unchanged []string // one sentence per message that was not changed
	inspected int      // the messages read so far to write those sentences
}

// carryOut applies the action in chunks of up to 1,000 messages. An action on all matching messages
// stops after changeTime, or when s reaches a limit.
func (c *console) carryOut(ctx context.Context, o order, s *searcher) (all did, err error) {
	if len(o.Seqs) > 0 {
		seqs := slices.Compact(slices.Sorted(slices.Values(o.Seqs)))
		seqs = seqs[:min(len(seqs), inspected)]

		before, err := o.box.rows(ctx, seqs)
		if err != nil {
			return all, err
		}

		all.name(o.applicable(before))
		if o.Name == "cancel" {
			err = c.cancelEach(ctx, o.box, &all, o.Seqs)
		} else if all.Changed, err = o.do(ctx, o.Seqs...); err == nil {
			c.explain(ctx, o, &all, seqs, before, all.Changed)
		}

		return all, err
	}

	until := time.Now().Add(changeTime)
	chunk := outboxstore.MaxPage
	if o.Name == "cancel" {
		chunk = 1 // each message takes a transaction, so check the time after each
	}

	all.seen = map[int64]bool{}
	err = c.walk(ctx, o.box, o.source(s), o.settled(), s, func(found []row, end place) (bool, error) {
		rest := slices.DeleteFunc(o.taken(found), func(r row) bool { return all.seen[r.Seq] })
		for len(rest) > 0 {
			passed := rest[:min(len(rest), chunk)]
			rest = rest[len(passed):]
			rows, skipped := o.withoutReused(passed)
			all.Skipped += skipped
			all.name(rows)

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

			if len(rest) > 0 && time.Now().After(until) {
				all.next = passed[len(passed)-1].place()
				return false, nil
			}
		}

		all.next = end
		return time.Now().Before(until), nil
	})
	if err != nil {
		all.next = place{}
	}

	return all, err
}

// applyChunk applies the action to the messages seqs, whose rows are before, and adds the result to
// all.
func (c *console) applyChunk(ctx context.Context, o order, all *did, seqs []int64, before []row) error {
	if o.Name == "cancel" {
		return c.cancelEach(ctx, o.box, all, seqs)
	}

	changed, err := o.do(ctx, seqs...)
	all.Asked += changed.Asked
	all.Changed.Changed += changed.Changed

	if err == nil {
		c.explain(ctx, o, all, seqs, before, changed)
	}

	return err
}

func (d *did) name(rows []row) {
	for _, r := range rows[:min(len(rows), named-len(d.ids))] {
		d.ids = append(d.ids, r.MessageID)
	}
}
