package console

import (
	"cmp"
	"errors"
	"fmt"
	"html/template"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgstate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// workOrder is a user's request to apply an action to a set of messages. It has nothing to do with the
// ordering of messages.
//
// The server retains no state between requests. The order travels in URLs and form fields from a list
// to the confirmation page, then to the request that runs the action, and then to each request that
// continues it. parseWorkOrder and Form convert it.
type workOrder struct {
	action
	box     *box
	filter  filter
	Seqs    []int64   // the selected messages; if empty, all that match the filter
	At      time.Time // when confirmation was requested; messages that die later are excluded
	Last    int64     // the highest message number at that time, or 0 if unknown
	Asked   int       // messages attempted so far, across continued requests
	Changed int       // messages changed so far
	Skipped int       // "reused-" rows skipped so far

	// listed, if set, holds the messages that were in the list when the confirmation page was loaded.
	// rest is the cursor at which that page stopped listing them, if it did not reach the end.
	listed numberSet
	rest   cursor

	// A confirmation page can take several requests to find its first match.
	countFrom             cursor // no message before this cursor counts
	reusedBeforeCountFrom int    // the matching "reused-" rows before countFrom
}

// parseWorkOrder is the inverse of [workOrder.Form]. It also reads the totals that a Continue button submits.
func (c *console) parseWorkOrder(v url.Values) (o workOrder, err error) {
	known := false
	o.action, known = c.lookupAction(v.Get("box"), v.Get("action"), v.Get("state"))
	if !known {
		return o, errInvalidForm
	}

	o.box = c.in
	if v.Get("box") == "outbox" {
		o.box = c.out
	}

	o.At = time.Now()
	if at := v.Get("at"); at != "" {
		micros, err := strconv.ParseInt(at, 10, 64)
		if err != nil {
			return o, errInvalidForm
		}
		o.At = time.UnixMicro(micros)

		o.Last, err = strconv.ParseInt(cmp.Or(v.Get("last"), "0"), 10, 64)
		if err != nil {
			return o, errInvalidForm
		}
	}

	// Ages are relative to the confirmation, so the time range does not move while the user decides.
	o.filter, err = parseFilter(v, o.At)
	if err != nil {
		return o, err
	}

	o.filter.State = o.state

	// A search needs search.sql, which a custom dialect may lack.
	if o.filter.Search.Active() {
		if err := o.box.contents.Err(); err != nil {
			return o, err
		}
	}

	if from := v.Get("count-from"); from != "" {
		o.countFrom, err = parseCursor(from)
		if err != nil {
			return o, errInvalidForm
		}
	}

	if rest := v.Get("rest"); rest != "" {
		o.rest, err = parseCursor(rest)
		if err != nil {
			return o, errInvalidForm
		}
	}

	if v.Has("listed") {
		o.listed, err = parseNumberSet(v.Get("listed"))
		if err != nil {
			return o, err
		}
	}

	for _, text := range v["seq"] {
		seq, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return o, errInvalidForm
		}
		if seq < 1 || len(o.Seqs) == outboxstore.MaxPage {
			return o, errInvalidForm
		}
		o.Seqs = append(o.Seqs, seq)
	}

	// An empty selection means all matching messages only if the form says so.
	if len(o.Seqs) == 0 {
		if v.Get("all") == "" && v.Get(o.filter.All()) == "" {
			return o, errors.New("no message is selected")
		}

		t, _ := tabOf(o.box, o.state)
		if err := o.filter.checkSupportedBy(t); err != nil {
			return o, err
		}
	}

	o.Asked, _ = strconv.Atoi(v.Get("asked")) // only displayed, so an invalid value can be 0
	o.Changed, _ = strconv.Atoi(v.Get("changed"))
	o.Skipped, _ = strconv.Atoi(v.Get("skipped"))
	o.reusedBeforeCountFrom, _ = strconv.Atoi(v.Get("reused"))

	return o, nil
}

// Form returns the order as form fields.
func (o workOrder) Form() url.Values {
	v := o.filter.Form()
	v.Set("box", o.box.name)
	v.Set("action", o.Name)
	v.Set("state", o.state)
	v.Set("at", strconv.FormatInt(o.At.UnixMicro(), 10))
	v.Set("last", strconv.FormatInt(o.Last, 10))

	if o.filter.Continued() {
		v.Set("after", o.filter.after.String())
	}

	if !o.countFrom.isZero() {
		v.Set("count-from", o.countFrom.String())
		v.Set("reused", strconv.Itoa(o.reusedBeforeCountFrom))
	}

	if o.listed != nil {
		v.Set("listed", o.listed.String())
	}
	if !o.rest.isZero() {
		v.Set("rest", o.rest.String())
	}
	if len(o.Seqs) == 0 {
		v.Set(o.filter.All(), "1")
	}

	for _, seq := range o.Seqs {
		v.Add("seq", strconv.FormatInt(seq, 10))
	}

	return v
}

// Query returns the order as a query string.
func (o workOrder) Query() template.URL { return template.URL(o.Form().Encode()) }

// Rest returns the query string of a new confirmation for the part of the list that o does not cover.
// It returns "" if o covers the whole list.
func (o workOrder) Rest() template.URL {
	if o.rest.isZero() || o.Dead() {
		return ""
	}
	return o.filter.Query("box", o.box.name, "action", o.Name, o.filter.All(), "1", "count-from", o.rest.String())
}

// allows reports whether the user has the permissions for the action and for its filter.
func (o workOrder) allows(a Access) bool { return o.permission(a) && o.filter.allows(a) }

// Box returns "inbox" or "outbox".
func (o workOrder) Box() string { return o.box.name }

// Dead reports whether the order applies to dead messages.
func (o workOrder) Dead() bool { return o.state == "dead" }

// Describe returns the phrase that identifies the messages on the confirmation page.
func (o workOrder) Describe() string {
	if len(o.Seqs) > 0 {
		return "selected in the " + o.box.name
	}

	text := "in the " + o.box.name
	if o.Name == "cancel" { // several lists offer it
		text += ", in the state " + o.state
	}

	for _, part := range []struct{ name, value string }{
		{"with consumer", o.filter.Consumer},
		{"with topic", o.filter.Topic},
		{"in the error group", msgstate.DisplayError(o.filter.Group)},
		{"whose error contains", o.filter.Error},
		{"dead for longer than", o.filter.Older},
		{"whose payload contains", o.filter.Search.Payload},
		{"with the metadata", o.filter.Search.Metadata},
	} {
		if part.value != "" {
			text += fmt.Sprintf(", %s “%s”", part.name, part.value)
		}
	}

	if o.filter.Search.Active() {
		text += " (" + o.filter.Search.Kind() + " search)"
	}

	if o.filter.period.isSet() {
		t, _ := tabOf(o.box, o.state)
		text += ", " + t.TimePhrase() + " " + o.filter.Period()
	}

	return text
}

// Back returns the relative URL of the list that the order applies to.
func (o workOrder) Back() template.URL { return template.URL(o.box.name) + "?" + o.filter.Query() }

// allowedByState returns the rows whose current state allows the action.
func (o workOrder) allowedByState(rows []row) []row {
	return slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !o.appliesToMessage(messageDetail{row: r}) })
}

// taken removes the rows that the action does not apply to, and those that were not confirmed.
func (o workOrder) taken(rows []row) []row {
	return slices.DeleteFunc(rows, func(r row) bool { return !o.appliesToRow(r) || !o.confirmed(r) })
}

// confirmed reports whether r was in the list when the confirmation page was loaded.
func (o workOrder) confirmed(r row) bool {
	switch {
	case o.Last > 0 && r.Seq > o.Last:
		return false
	case o.listed == nil || o.listed.has(r.Seq):
		return true
	}

	// The dead list starts with the newest message, so the unlisted part has only earlier deaths.
	if !o.Dead() || o.rest.isZero() {
		return false
	}
	return cmp.Or(r.At.Compare(o.rest.at), cmp.Compare(r.Seq, o.rest.seq)) < 0
}

// settled returns the filter for an action on all matching messages. For dead messages, it adds the
// time since the confirmation page was loaded to the minimum age. The action therefore skips
// messages that died, or became old enough, after the user saw the count. With a time range, it
// also skips retrying messages that entered the range by failing again. For pending messages, it
// skips those that became due after the user saw the count.
func (o workOrder) settled() filter {
	f := o.filter
	if o.Dead() {
		f.older += time.Since(o.At)
	}

	// The filter's now is the time of the confirmation.
	endsAtConfirmation := o.state == "pending" || (o.state == "retrying" && f.period.isSet())
	if endsAtConfirmation && !f.period.endsBefore(f.period.now) {
		f.period.to = f.period.now
	}

	f.skipDue = o.Name == "retry" // "Retry now" does not apply to messages that are already due
	return f
}
