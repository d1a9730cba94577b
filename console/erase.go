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
	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/consume/storeapi"
	erasing "github.com/watermill-inbox/watermill-inbox/internal/tables/erasure"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file serves the three steps of an erasure: the form, a dry run that asks for confirmation, and
// the erasure itself.
//
// An erasure removes the payloads, metadata and error texts of the messages with an ID or a tenant. That includes
// their originals, the rows that hold a message's content from before an edit.

// eraseConfirmationWord is the text that a user types to confirm an erasure.
const eraseConfirmationWord = "erase"

// erasureSelection is the selection of an erase form. A consumer restricts it to the inbox, and a topic to
// the outbox.
type erasureSelection struct{ inbox.Erasure }

// erasureSelectionOf returns the selection of message d, which includes its originals. It excludes the
// messages of other consumers and topics with the same ID.
func erasureSelectionOf(d messageDetail) erasureSelection {
	e := inbox.Erasure{MessageID: d.MessageID, Consumer: d.Consumer()}
	if e.Consumer == "" {
		// The stored topic of an original has a suffix, which decodeOriginal removes.
		e.Topic, _, _, _ = d.decodeOriginal()
	}

	// The message page puts these fields in a form, so their size must be limited. maxFieldBytes exceeds the length
	// that validate accepts, so a truncated value is rejected, and cannot select another message.
	e.MessageID = truncate(e.MessageID, maxFieldBytes)
	e.Consumer = truncate(e.Consumer, maxFieldBytes)
	e.Topic = truncate(e.Topic, maxFieldBytes)

	return erasureSelection{Erasure: e}
}

// parseErasure reads the fields of the erase form that select the messages. It does not validate them.
func parseErasure(v url.Values) erasureSelection {
	return erasureSelection{Erasure: inbox.Erasure{
		MessageID: v.Get("id"),
		Tenant:    v.Get("tenant"),
		Consumer:  v.Get("consumer"),
		Topic:     v.Get("topic"),
	}}
}

// Fields returns the selection as form fields.
func (e erasureSelection) Fields() map[string]string {
	return map[string]string{"id": e.MessageID, "tenant": e.Tenant, "consumer": e.Consumer, "topic": e.Topic}
}

// validate requires a message ID or a tenant, so that an empty form cannot select every message. A consumer and a
// topic together are invalid, because each excludes the other's box.
func (e erasureSelection) validate() error {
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
func (results erasureResults) Failed() bool { return results.status != 0 }

// FirstUnverified returns the first unverified messages, which limits the size of the page. These are the inbox
// messages that were not erased, although they have the ID of one of the tenant's outbox messages.
func (results erasureResults) FirstUnverified() []erasing.Message {
	const limit = 100
	return results.Unverified[:min(limit, len(results.Unverified))]
}

// Empty reports whether no box has found anything to erase or cancel. Errors counts stored error texts, not failures
// of the erasure.
func (results erasureResults) Empty() bool {
	return !slices.ContainsFunc(results.Boxes, func(e boxErasure) bool { return e.Messages+e.Canceled+e.Errors > 0 })
}

// Unattributed returns the number of inbox messages that were skipped because their tenant is unknown.
func (results erasureResults) Unattributed() int {
	return cmp.Or(results.Inbox, &erasing.StoreResult{}).Unattributed
}

// serveEraseForm serves the page that asks for a message ID or a tenant. It runs no query.
func (c *console) serveEraseForm(w http.ResponseWriter, r *http.Request, a Access) {
	c.writeErasurePage(w, r, a, http.StatusOK, map[string]any{"Step": "form", "Erasure": parseErasure(r.URL.Query())})
}

// serveEraseDryRun counts the data that an erasure would remove, and asks for confirmation. It is a POST,
// so that neither a link nor auto-refresh starts a scan.
func (c *console) serveEraseDryRun(w http.ResponseWriter, r *http.Request, a Access) {
	e, ok := c.parseErasureOrRespond(w, r, a)
	if !ok {
		return
	}

	e.DryRun = true
	results := c.eraseInBoxes(r.Context(), a, e)

	// A pasted value may have surrounding spaces, but so may a real one. The trimmed values are therefore tried
	// only if the exact ones find nothing. The confirmation form then has the values that found the messages.
	trimmed := e
	trimmed.MessageID = strings.TrimSpace(e.MessageID)
	trimmed.Tenant = strings.TrimSpace(e.Tenant)

	foundNothing := results.Empty() && !results.Failed()
	if foundNothing && trimmed != e && trimmed.validate() == nil {
		e = trimmed
		results = c.eraseInBoxes(r.Context(), a, trimmed)
	}

	// Ask for confirmation only if there is something to erase, and the counts are complete.
	step := "confirm"
	if results.Empty() || results.Failed() {
		step = "form"
	}

	c.writeErasurePage(w, r, a, cmp.Or(results.status, http.StatusOK), map[string]any{
		"Step":    step,
		"Erasure": e,
		"Result":  results,
	})
}

// serveErase runs the erasure if the user has typed eraseConfirmationWord, and otherwise asks again. It selects the
// messages again, so it includes any that arrived after the dry run.
//
// Only this replica's caches are invalidated. Another replica can show the erased error texts until its cache expires.
func (c *console) serveErase(w http.ResponseWriter, r *http.Request, a Access) {
	e, ok := c.parseErasureOrRespond(w, r, a)
	if !ok {
		return
	}

	if !strings.EqualFold(strings.TrimSpace(r.PostForm.Get("typed")), eraseConfirmationWord) {
		c.writeErasurePage(w, r, a, http.StatusBadRequest, map[string]any{
			"Step":    "confirm",
			"Erasure": e,
			"Fault":   fmt.Sprintf("type %q to confirm", eraseConfirmationWord),
		})
		return
	}

	results := c.eraseInBoxes(r.Context(), a, e)
	c.writeErasurePage(w, r, a, cmp.Or(results.status, http.StatusOK), map[string]any{
		"Step":    "done",
		"Erasure": e,
		"Result":  results,
	})
}

// parseErasureOrRespond parses the form and reports whether it is valid. If not, it responds with the error.
// It also removes the write deadline, because the duration of a scan depends on the table's size.
// Config.Timeout does not limit an erasure or its dry run either.
func (c *console) parseErasureOrRespond(w http.ResponseWriter, r *http.Request, a Access) (e erasureSelection, ok bool) {
	if !c.parseFormOrRespond(w, r, a) {
		return e, false
	}

	e = parseErasure(r.PostForm)
	if err := e.validate(); err != nil {
		// The page shows the form again with these values, which may be too long or not valid text.
		e.MessageID = inbox.Clean(e.MessageID, inbox.MaxID)
		e.Tenant = inbox.Clean(e.Tenant, inbox.MaxID)
		c.writeErasurePage(w, r, a, http.StatusBadRequest, map[string]any{
			"Step":    "form",
			"Erasure": e,
			"Fault":   err.Error(),
		})
		return e, false
	}

	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // some ResponseWriters have no deadlines
	return e, true
}

// eraseInBoxes runs an erasure or a dry run in the selected boxes. Unless it is a dry run, it also writes an audit
// line for each box and invalidates the caches. Errors are returned in the result, by box, so that the page can
// show what was erased before a failure.
func (c *console) eraseInBoxes(ctx context.Context, a Access, e erasureSelection) (results erasureResults) {
	var in, out erasing.Store // nil for a box that is not selected
	if c.inbox != nil && e.Topic == "" {
		in = c.cfg.Inbox
	}
	if c.outbox != nil && e.Consumer == "" {
		out = c.cfg.Outbox
	}

	results.Result = storeapi.Erase(ctx, in, out, e.Erasure)
	boxes := []*box{c.inbox, c.outbox}
	for i, boxResult := range []*erasing.StoreResult{results.Inbox, results.Outbox} {
		if boxResult == nil {
			continue
		}

		b := boxes[i]
		result := boxResult.EraseResult
		err := boxResult.Err
		if !e.DryRun {
			c.auditAndInvalidate(a, "erase", b, watermill.LogFields{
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
			if e.DryRun { // it has no audit line, which would have the error
				c.logQueryError(ctx, err)
			}

			status, why := c.describeErasureError(ctx, b, e.DryRun, err)
			results.status = cmp.Or(results.status, status)
			one.Problem = why
		}

		results.Boxes = append(results.Boxes, one)
	}

	return results
}

// describeErasureError is like describeChangeError, for an erasure or a dry run in b.
func (c *console) describeErasureError(ctx context.Context, b *box, dryRun bool, err error) (status int, why string) {
	// The stores do not erase while policies can hide rows. If this lookup fails too, the general explanation applies.
	if active, _ := backend.Of(b.unitOfWork).RowSecurity(uow.Detach(ctx)); active.Found() {
		return http.StatusServiceUnavailable, fmt.Sprintf("An erasure would miss hidden rows: %s. To fix that, %s.", active.Cause, active.Remedy)
	}

	// A dry run has changed nothing, so its database error is that of a query.
	status, why = c.describeChangeError(err)
	if dryRun && status == http.StatusServiceUnavailable && !c.isSetupError(err) {
		why = "A query failed. See the log for the error."
	}

	return status, why
}

// writeErasurePage renders the template "erase", which shows the step in data["Step"]: "form", "confirm" or "done". It
// sets a write deadline again, after parseErasureOrRespond has removed it.
func (c *console) writeErasurePage(w http.ResponseWriter, r *http.Request, a Access, status int, data map[string]any) {
	extendWriteDeadline(w)
	data["Word"] = eraseConfirmationWord
	c.render(w, r, a, status, "erase", "Erase message data", data)
}
