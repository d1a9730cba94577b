package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/storeapi"
	erasing "github.com/watermill-inbox/watermill-inbox/internal/tables/erasure"
)

// This file serves the three steps of an erasure: the form, a dry run that asks for confirmation, and
// the erasure itself.
//
// An erasure removes the payloads, metadata and error texts of the messages with an ID or a tenant. That includes
// their originals, the rows that hold a message's content from before an edit.

// eraseWord is the text that a user types to confirm an erasure.
const eraseWord = "erase"

// erasure is the selection of an erase form. A consumer restricts it to the inbox, and a topic to
// the outbox.
type erasure struct{ inbox.Erasure }

// erasureOf returns the selection of message d, which includes its originals. It excludes the
// messages of other consumers and topics with the same ID.
func erasureOf(d messageDetail) erasure {
	e := inbox.Erasure{MessageID: d.MessageID, Consumer: d.Consumer()}
	if e.Consumer == "" {
		// The stored topic of an original has a suffix, which decodeOriginal removes.
		e.Topic, _, _, _ = d.decodeOriginal()
	}

	// The message page puts these fields in a form, so their size must be limited. maxField exceeds the length that
	// validate accepts, so a truncated value is rejected, and cannot select another message.
	e.MessageID = truncate(e.MessageID, maxField)
	e.Consumer = truncate(e.Consumer, maxField)
	e.Topic = truncate(e.Topic, maxField)

	return erasure{Erasure: e}
}

// parseErasure reads the fields of the erase form that select the messages. It does not validate them.
func parseErasure(v url.Values) erasure {
	return erasure{Erasure: inbox.Erasure{
		MessageID: v.Get("id"),
		Tenant:    v.Get("tenant"),
		Consumer:  v.Get("consumer"),
		Topic:     v.Get("topic"),
	}}
}

// Fields returns the selection as form fields.
func (e erasure) Fields() map[string]string {
	return map[string]string{"id": e.MessageID, "tenant": e.Tenant, "consumer": e.Consumer, "topic": e.Topic}
}

// validate requires a message ID or a tenant, so that an empty form cannot select every message. A consumer and a
// topic together are invalid, because each excludes the other's box.
func (e erasure) validate() error {
	switch {
	case e.MessageID == "" && e.Tenant == "":
		return errors.New("enter a message ID or a tenant")
	case e.Consumer != "" && e.Topic != "":
		return errInvalidForm
	}

	for _, field := range []struct{ name, value string }{
		{"message ID", e.MessageID},
		{"tenant", e.Tenant},
		{"consumer", e.Consumer},
		{"topic", e.Topic},
	} {
		if fault := inbox.TextFault(field.value, inbox.MaxID); fault != "" {
			return fmt.Errorf("the %s %s", field.name, fault)
		}
	}

	return nil
}

// boxErasure is the result of an erasure or a dry run in one box.
type boxErasure struct {
	inbox.EraseResult
	Box, Problem string
}

// erasureResults holds the results of all selected boxes.
type erasureResults struct {
	erasing.Result
	Boxes  []boxErasure
	status int // the HTTP status of the first error, or 0
}

// Failed reports whether one of the boxes has returned an error, in which case the counts are incomplete.
func (all erasureResults) Failed() bool { return all.status != 0 }

// FirstUnverified returns the first unverified messages, which limits the size of the page. These are the inbox
// messages that were not erased, although they have the ID of one of the tenant's outbox messages.
func (all erasureResults) FirstUnverified() []erasing.Message {
	const limit = 100
	return all.Unverified[:min(limit, len(all.Unverified))]
}

// Empty reports whether no box has found anything to erase or cancel. Errors counts stored error texts, not failures
// of the erasure.
func (all erasureResults) Empty() bool {
	return !slices.ContainsFunc(all.Boxes, func(e boxErasure) bool { return e.Messages+e.Canceled+e.Errors > 0 })
}

// Unattributed returns the number of inbox messages that were skipped because their tenant is unknown.
func (all erasureResults) Unattributed() int { return cmp.Or(all.Inbox, &erasing.Box{}).Unattributed }

// serveEraseForm serves the page that asks for a message ID or a tenant. It runs no query.
func (c *console) serveEraseForm(w http.ResponseWriter, r *http.Request, a Access) {
	c.showErasure(w, r, a, http.StatusOK, map[string]any{"Step": "form", "Erasure": parseErasure(r.URL.Query())})
}

// serveEraseDryRun counts the data that an erasure would remove, and asks for confirmation. It is a POST,
// so that neither a link nor auto-refresh starts a scan.
func (c *console) serveEraseDryRun(w http.ResponseWriter, r *http.Request, a Access) {
	e, ok := c.readErasure(w, r, a)
	if !ok {
		return
	}

	e.DryRun = true
	all := c.eraseAll(r.Context(), a, e)

	// A pasted value may have surrounding spaces, but so may a real one. The trimmed values are therefore tried
	// only if the exact ones find nothing. The confirmation form then has the values that found the messages.
	trimmed := e
	trimmed.MessageID = strings.TrimSpace(e.MessageID)
	trimmed.Tenant = strings.TrimSpace(e.Tenant)

	foundNothing := all.Empty() && !all.Failed()
	if foundNothing && trimmed != e && trimmed.validate() == nil {
		e = trimmed
		all = c.eraseAll(r.Context(), a, trimmed)
	}

	// Ask for confirmation only if there is something to erase, and the counts are complete.
	step := "confirm"
	if all.Empty() || all.Failed() {
		step = "form"
	}

	c.showErasure(w, r, a, cmp.Or(all.status, http.StatusOK), map[string]any{"Step": step, "Erasure": e, "Result": all})
}

// serveErase runs the erasure if the user has typed eraseWord, and otherwise asks again. It selects the messages
// again, so it includes any that arrived after the dry run.
//
// Only this replica's caches are invalidated. Another replica can show the erased error texts until its cache expires.
func (c *console) serveErase(w http.ResponseWriter, r *http.Request, a Access) {
	e, ok := c.readErasure(w, r, a)
	if !ok {
		return
	}

	if !strings.EqualFold(strings.TrimSpace(r.PostForm.Get("typed")), eraseWord) {
		c.showErasure(w, r, a, http.StatusBadRequest, map[string]any{
			"Step":    "confirm",
			"Erasure": e,
			"Fault":   fmt.Sprintf("type %q to confirm", eraseWord),
		})
		return
	}

	all := c.eraseAll(r.Context(), a, e)
	c.showErasure(w, r, a, cmp.Or(all.status, http.StatusOK), map[string]any{"Step": "done", "Erasure": e, "Result": all})
}

// readErasure parses the form and reports whether it is valid. If not, it responds with the error.
// It also removes the write deadline, because the duration of a scan depends on the table's size.
// Config.Timeout does not limit an erasure or its dry run either.
func (c *console) readErasure(w http.ResponseWriter, r *http.Request, a Access) (e erasure, ok bool) {
	if !c.readForm(w, r, a) {
		return e, false
	}

	e = parseErasure(r.PostForm)
	if err := e.validate(); err != nil {
		// The page shows the form again with these values, which may be too long or not valid text.
		e.MessageID = inbox.Clean(e.MessageID, inbox.MaxID)
		e.Tenant = inbox.Clean(e.Tenant, inbox.MaxID)
		c.showErasure(w, r, a, http.StatusBadRequest, map[string]any{"Step": "form", "Erasure": e, "Fault": err.Error()})
		return e, false
	}

	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // some ResponseWriters have no deadlines
	return e, true
}

// eraseAll runs an erasure or a dry run in the selected boxes. Unless it is a dry run, it also writes an audit
// line for each box and invalidates the caches. Errors are returned in the result, by box, so that the page can
// show what was erased before a failure.
func (c *console) eraseAll(ctx context.Context, a Access, e erasure) (all erasureResults) {
	var in, out erasing.Store // nil for a box that is not selected
	if c.in != nil && e.Topic == "" {
		in = c.cfg.Inbox
	}
	if c.out != nil && e.Consumer == "" {
		out = c.cfg.Outbox
	}

	all.Result = storeapi.Erase(ctx, in, out, e.Erasure)
	boxes := []*box{c.in, c.out}
	for i, done := range []*erasing.Box{all.Inbox, all.Outbox} {
		if done == nil {
			continue
		}

		b := boxes[i]
		result := done.EraseResult
		err := done.Err
		if !e.DryRun {
			c.audit(a, "erase", b, watermill.LogFields{
				"message_uuids": e.MessageID,
				"tenant":        e.Tenant,
				"name":          cmp.Or(e.Consumer, e.Topic),
				"changed":       result.Messages,
				"canceled":      result.Canceled,
				"errors":        result.Errors,
			}, err)
		}

		one := boxErasure{EraseResult: result, Box: b.name}
		if err != nil {
			status, why := describeChangeError(err)

			// A dry run has changed nothing and has no audit line, so its database error is that of a query.
			if e.DryRun && status == http.StatusServiceUnavailable {
				why = "A query failed. See the log for the error."
				if ctx.Err() == nil {
					logReadFailed.Log(c.cfg.Logger, err, nil)
				}
			}

			all.status = cmp.Or(all.status, status)
			one.Problem = why
		}

		all.Boxes = append(all.Boxes, one)
	}

	return all
}

// showErasure renders the step that data names. It sets a write deadline again, after readErasure has
// removed it.
func (c *console) showErasure(w http.ResponseWriter, r *http.Request, a Access, status int, data map[string]any) {
	extendWriteDeadline(w)
	data["Word"] = eraseWord
	c.render(w, r, a, status, "erase", "Erase message data", data)
}
