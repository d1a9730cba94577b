package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	erasing "github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// This file serves the three steps of an erasure: the form, a dry run that asks for confirmation, and
// the erasure itself. [operator.Eraser] has the rules.
//
// An erasure removes the payloads, metadata and error texts of the messages with an ID or a tenant. That includes
// their originals, the rows that hold a message's content from before an edit.

// eraseConfirmationWord is the text that a user types to confirm an erasure.
const eraseConfirmationWord = "erase"

// erasureSelection is the selection of an erase form.
type erasureSelection struct{ inbox.Erasure }

// erasureSelectionOf returns the selection of message d, which includes its originals. It excludes the
// messages of other consumers and topics with the same ID.
func erasureSelectionOf(d messageDetail) erasureSelection {
	e := inbox.Erasure{MessageID: d.MessageID, Consumer: d.Consumer()}
	if e.Consumer == "" {
		// The stored topic of an original has a suffix, which decodeOriginal removes.
		e.Topic, _, _, _ = d.DecodeOriginal()
	}

	// The message page puts these fields in a form, so their size must be limited. maxFieldBytes exceeds the length
	// that validate accepts, so a truncated value is rejected, and cannot select another message.
	e.MessageID = truncate(e.MessageID, maxFieldBytes)
	e.Consumer = truncate(e.Consumer, maxFieldBytes)
	e.Topic = truncate(e.Topic, maxFieldBytes)

	return erasureSelection{Erasure: e}
}

// erasureParameters lists the parameters of the erase forms.
var erasureParameters = []string{"id", "tenant", "consumer", "topic", "finished-only", "confirmed"}

// parseErasure reads the fields of the erase form that select the messages. After an error, the selection is still fit
// to show in the form.
func parseErasure(v url.Values) (erasureSelection, error) {
	e := erasureSelection{
		MessageID:    v.Get("id"),
		Tenant:       v.Get("tenant"),
		Consumer:     v.Get("consumer"),
		Topic:        v.Get("topic"),
		FinishedOnly: v.Has("finished-only"),
	}

	var err error
	for _, field := range []struct {
		name  string
		value *string
	}{
		{"message ID", &e.MessageID},
		{"tenant", &e.Tenant},
		{"consumer", &e.Consumer},
		{"topic", &e.Topic},
	} {
		if fault := inbox.TextFault(*field.value, inbox.MaxID); fault != "" {
			err = fmt.Errorf("the %s %s", field.name, fault)
			*field.value = inbox.Clean(*field.value, inbox.MaxID)
		}
	}
	if err != nil {
		return e, err
	}

	for _, name := range erasureParameters {
		if len(v[name]) > 1 {
			return e, fmt.Errorf("the parameter %s is repeated; set it once", name)
		}
	}

	if e.FinishedOnly && v.Get("finished-only") != "1" {
		return e, errors.New("the parameter finished-only must be 1, or be omitted")
	}

	return e, nil
}

// Fields returns the form fields that select the messages. FinishedOnly has a checkbox instead.
func (e erasureSelection) Fields() map[string]string {
	return map[string]string{"id": e.MessageID, "tenant": e.Tenant, "consumer": e.Consumer, "topic": e.Topic}
}

// trimmed returns e without spaces around its message ID and tenant. It keeps a value that has only spaces, because an
// empty one would widen the selection.
func (e erasureSelection) trimmed() erasureSelection {
	e.MessageID = cmp.Or(strings.TrimSpace(e.MessageID), e.MessageID)
	e.Tenant = cmp.Or(strings.TrimSpace(e.Tenant), e.Tenant)
	return e
}

// erasureView is a report for the template "erase".
type erasureView struct {
	operator.ErasureReport
	Problems map[string]string // the explanation of each box's error, by the name of the box
}

// FirstUnverified returns the first unverified messages, which limits the size of the page. These are the inbox
// messages that were not erased, although they have the ID of one of the tenant's outbox messages.
func (v erasureView) FirstUnverified() []erasing.Message {
	const limit = 100
	return v.Unverified[:min(limit, len(v.Unverified))]
}

// serveEraseForm serves the page that asks for a message ID or a tenant. It runs no query.
func (c *console) serveEraseForm(w http.ResponseWriter, r *http.Request, a Access) {
	e, err := parseErasure(r.URL.Query())
	if err != nil {
		c.writeErasureFault(w, r, a, e, err)
		return
	}

	c.writeErasurePage(w, r, a, http.StatusOK, map[string]any{"Erasure": e})
}

// serveEraseDryRun counts the data that an erasure would remove, and asks for confirmation. It is a POST,
// so that neither a link nor auto-refresh starts a scan.
func (c *console) serveEraseDryRun(w http.ResponseWriter, r *http.Request, a Access) {
	e, ok := c.parseErasureOrRespond(w, r, a)
	if !ok {
		return
	}

	report := c.eraser().DryRun(r.Context(), e.Erasure)

	// A pasted value may have surrounding spaces, but so may a real one. The trimmed values are therefore tried
	// only if the exact ones find nothing. The confirmation form then has the values that found the messages.
	if report.MatchedNothing() && e.trimmed() != e {
		report = c.eraser().DryRun(r.Context(), e.trimmed().Erasure)
	}

	c.writeErasureReport(w, r, a, report, nil)
}

// serveErase runs the erasure if the user has typed eraseConfirmationWord, and otherwise asks again.
//
// Only this replica's caches are invalidated. Another replica can show the erased error texts until its cache expires.
func (c *console) serveErase(w http.ResponseWriter, r *http.Request, a Access) {
	e, ok := c.parseErasureOrRespond(w, r, a)
	if !ok {
		return
	}

	// The form of the dry run sends the fields that the user has left blank, but the confirmation never does. An empty
	// value therefore comes from an unset variable in a script, and would widen the selection.
	for _, name := range erasureParameters {
		if r.PostForm.Has(name) && r.PostForm.Get(name) == "" {
			c.writeErasureFault(w, r, a, e, fmt.Errorf("the parameter %s is empty; set a value, or omit it", name))
			return
		}
	}

	if !strings.EqualFold(strings.TrimSpace(r.PostForm.Get("typed")), eraseConfirmationWord) {
		fault := fmt.Errorf("type %q to confirm", eraseConfirmationWord)
		c.writeErasureReport(w, r, a, c.eraser().DryRun(r.Context(), e.Erasure), fault)
		return
	}

	report, err := c.eraseAsConfirmed(r.Context(), e, r.PostForm)
	if err != nil {
		c.writeErasureFault(w, r, a, e, err)
		return
	}

	if !report.Erasure.DryRun {
		c.auditErasure(a, report)
	}
	c.writeErasureReport(w, r, a, report, nil)
}

// eraseAsConfirmed runs the erasure with the confirmation in form. A form without one comes from a script, which has
// seen no dry run. The error is that of an invalid confirmation.
func (c *console) eraseAsConfirmed(ctx context.Context, e erasureSelection, form url.Values) (operator.ErasureReport, error) {
	if !form.Has("confirmed") {
		return c.eraser().Erase(ctx, e.Erasure), nil
	}

	confirmed, err := operator.ParseErasureConfirmation(form.Get("confirmed"))
	if err != nil {
		return operator.ErasureReport{}, err
	}
	return c.eraser().EraseConfirmed(ctx, e.Erasure, confirmed), nil
}

// parseErasureOrRespond reads the form and reports whether it is valid. If not, it responds with the error.
// It also removes the write deadline, because the duration of a scan depends on the table's size.
// Config.Timeout does not limit an erasure or its dry run either.
func (c *console) parseErasureOrRespond(w http.ResponseWriter, r *http.Request, a Access) (e erasureSelection, ok bool) {
	e, err := parseErasure(r.PostForm)
	if err == nil && e.MessageID == "" && e.Tenant == "" {
		err = errors.New("enter a message ID or a tenant")
	}
	if err != nil {
		c.writeErasureFault(w, r, a, e, err)
		return e, false
	}

	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // some ResponseWriters have no deadlines
	return e, true
}

// eraser returns an eraser for the console's stores.
func (c *console) eraser() (x operator.Eraser) {
	if c.inbox != nil {
		x.Inbox = c.cfg.Inbox
	}
	if c.outbox != nil {
		x.Outbox = c.cfg.Outbox
	}
	return x
}

// boxOfErased returns the box that has produced a result.
func (c *console) boxOfErased(erased operator.ErasedBox) *box {
	if erased.Name == "inbox" {
		return c.inbox
	}
	return c.outbox
}

// auditErasure writes an audit line for each box that the erasure has reached, and invalidates the caches.
func (c *console) auditErasure(a Access, report operator.ErasureReport) {
	e := report.Erasure
	for _, erased := range report.Boxes() {
		fields := watermill.LogFields{
			"message_uuids": e.MessageID,
			"tenant":        e.Tenant,
			"name":          e.Topic,
			"changed":       erased.Messages,
			"canceled":      erased.Canceled,
			"errors":        erased.Errors,
			"complete":      report.IsComplete(),
		}
		if erased.Name == "inbox" {
			fields["name"] = e.Consumer
		}
		if e.FinishedOnly {
			fields["spared"] = erased.Spared
		}

		c.auditAndInvalidate(a, "erase", c.boxOfErased(erased), fields, erased.Err)
	}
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

// writeErasureReport responds with the result of an erasure, or with a dry run and the form that confirms it. fault, if
// not nil, is the reason why the user must confirm again.
func (c *console) writeErasureReport(w http.ResponseWriter, r *http.Request, a Access, report operator.ErasureReport, fault error) {
	view := erasureView{ErasureReport: report, Problems: map[string]string{}}
	data := map[string]any{"Erasure": erasureSelection{Erasure: report.Erasure}, "Report": view}

	status := http.StatusOK
	if report.HasUnconfirmed {
		status = http.StatusConflict
	}
	if fault != nil {
		status = http.StatusBadRequest
		data["Fault"] = fault.Error()
	}

	for _, erased := range report.Boxes() {
		if erased.Err == nil {
			continue
		}
		if report.Erasure.DryRun { // it has no audit line, which would have the error
			c.logQueryError(r.Context(), erased.Err)
		}

		status, view.Problems[erased.Name] = c.describeErasureError(r.Context(), c.boxOfErased(erased), report.Erasure.DryRun, erased.Err)
	}

	c.writeErasurePage(w, r, a, status, data)
}

// writeErasureFault responds with the first form, which keeps the input e, and with the reason why e is invalid.
func (c *console) writeErasureFault(w http.ResponseWriter, r *http.Request, a Access, e erasureSelection, fault error) {
	c.writeErasurePage(w, r, a, http.StatusBadRequest, map[string]any{"Erasure": e, "Fault": fault.Error()})
}

// writeErasurePage renders the template "erase". It sets a write deadline again, after parseErasureOrRespond has
// removed it.
func (c *console) writeErasurePage(w http.ResponseWriter, r *http.Request, a Access, status int, data map[string]any) {
	extendWriteDeadline(w)
	data["Word"] = eraseConfirmationWord
	c.render(w, r, a, status, "erase", "Erase message data", data)
}
