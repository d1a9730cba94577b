package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// This file serves the requests that pause and resume a consumer or an outbox topic. The name of an outbox pause
// is a pattern: a topic, or a prefix followed by "*". pause_form.go has the form, and pauses.go reads the
// existing pauses for display.

// pauseHandler returns the handler that starts or changes the pause of a consumer or an outbox topic, and records the
// request in the audit log. After any error, it shows the form again.
func (c *console) pauseHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		form := c.parsePauseForm(b, r.PostForm)
		if problem := c.pauseNameProblem(b, form.Name); problem != "" {
			c.rejectPause(w, r, a, b, form, http.StatusBadRequest, problem)
			return
		}

		length, err := form.length()
		if err != nil {
			c.rejectPause(w, r, a, b, form, http.StatusBadRequest, err.Error())
			return
		}

		apply := c.startPause
		if form.Version != "" {
			apply = c.amendPause
		}

		extendWriteDeadline(w)
		outcome, changed, err := apply(r.Context(), a, b, form, length)

		audited := watermill.LogFields{"name": form.Name, "reason": form.Reason}
		if length > 0 {
			audited["for"] = length.String()
		}

		if errors.Is(err, pauses.ErrOutdated) {
			c.auditOneAndInvalidate(a, "pause", b, audited, changed, nil) // a refusal is not a failure
			c.rejectPause(w, r, a, b, form, http.StatusConflict,
				"The pause has ended or changed since the form was loaded. Check the form, and submit it again.")
			return
		}

		c.auditOneAndInvalidate(a, "pause", b, audited, changed, err)
		if err != nil {
			status, why := c.describeChangeError(err)
			c.rejectPause(w, r, a, b, form, status, why)
			return
		}

		c.writeOutcome(w, r, a, "Pause", outcome)
	}
}

// startPause applies the form of a new pause. Its user has seen no existing pause, so the store's rule applies: the
// later end wins. For the outbox, the result warns if no stored message matches the topic or prefix.
func (c *console) startPause(
	ctx context.Context, a Access, b *box, form pauseForm, length time.Duration,
) (outcome outcomeView, changed bool, err error) {
	existing, err := c.currentPause(ctx, b, form.Name)
	if err != nil {
		return outcome, false, err
	}

	// Extending a pause replaces its reason, which an empty field must not delete.
	p := inbox.Pause{Name: form.Name, By: a.User, Reason: form.showing(existing).Reason}
	result := "is paused"
	if length > 0 {
		p.Until = time.Now().Add(length)
		result += " for " + timeutil.FormatDuration(length)
	}

	changed, err = c.storeOf(b).Pause(ctx, p)
	if err != nil {
		return outcome, false, err
	}

	switch {
	case !changed:
		outcome = c.pauseOutcome(b, p.Name, "was already paused", "The existing pause lasts at least as long, so nothing was changed.")
		outcome.Back = b.name + "/pause?" + string(queryString("name", p.Name))
		outcome.Label = "Change the existing pause …"
	case existing != nil && !existing.Until.IsZero():
		outcome = c.pauseOutcome(b, p.Name, result, "This extends the existing pause, which was to end at "+formatUTC(existing.Until)+".")
	case b == c.outbox:
		outcome = c.pauseOutcome(b, p.Name, result, "Forwarders stop publishing it within 5 s. Its messages wait in the outbox.")
	default:
		outcome = c.pauseOutcome(b, p.Name, result, "Its handlers stop starting within 5 s. Running handlers finish.")
	}

	if b == c.outbox && c.lacksTopic(ctx, p.Name) {
		outcome.Note = "The outbox has no messages that match this name. If it is wrong, the pause stops nothing. Letter case matters."
	}

	return outcome, changed, nil
}

// amendPause applies the form of an existing pause. The stores cannot shorten a pause without resuming it, so this
// function writes through their table of pauses.
func (c *console) amendPause(
	ctx context.Context, a Access, b *box, form pauseForm, length time.Duration,
) (outcome outcomeView, changed bool, err error) {
	p, changed, err := pauses.NewTable(b.unitOfWork, storage.Box(b.name)).Amend(ctx, pauses.Amendment{
		Name:    form.Name,
		Version: form.Version,
		By:      a.User,
		Reason:  form.Reason,
		Length:  length,
		Endless: form.Endless,
	})
	if err != nil {
		return outcome, false, err
	}

	end := "it is resumed"
	if !p.Until.IsZero() {
		end = p.Until.UTC().Format(time.DateTime) + " UTC"
	}

	if !changed {
		return c.pauseOutcome(b, p.Name, "is still paused until "+end, "The form had no changes, so nothing was changed."), false, nil
	}

	note := "The pause has no reason."
	if p.Reason != "" {
		note = "Reason: " + p.Reason
	}
	return c.pauseOutcome(b, p.Name, "is paused until "+end, note), true, nil
}

// lacksTopic reports whether the outbox is known to have no message that the pattern matches.
//
// A pause of a mistyped topic succeeds but stops nothing, so the result page warns of it. If the query fails,
// lacksTopic returns false and there is no warning.
func (c *console) lacksTopic(ctx context.Context, pattern string) bool {
	// "*" matches every topic, so it cannot be mistyped.
	if pattern == "*" {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()

	// The query returns the first topic that does not sort before the prefix. If any topic matches
	// the pattern, that one does.
	var next string
	prefix := strings.TrimSuffix(pattern, "*")
	err := c.outbox.QueryEach(ctx, "find_next_outbox_topic", []any{prefix}, func(scan func(...any) error) error {
		return scan(&next)
	})
	if err != nil {
		return false
	}

	return !storage.OnlyTopics(pattern).Selects(next)
}

// resumeHandler returns the handler that ends the pause of a consumer or an outbox topic, and records the request in
// the audit log. The name must be exactly that of the pause.
func (c *console) resumeHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		name := r.PostForm.Get("name")
		if problem := c.pauseNameProblem(b, name); problem != "" {
			c.writeError(w, r, a, http.StatusBadRequest, "Nothing was changed.", problem)
			return
		}

		extendWriteDeadline(w)
		changed, err := c.storeOf(b).Resume(r.Context(), name)
		c.auditOneAndInvalidate(a, "resume", b, watermill.LogFields{"name": name}, changed, err)
		if err != nil {
			status, why := c.describeChangeError(err)
			c.writeError(w, r, a, status, "Resume", why)
			return
		}

		result := "was resumed"
		note := "Its handlers start again within a few seconds."
		switch {
		case !changed:
			result = "has no pause to end"
			note = ""
		case b == c.outbox:
			note = "Publishing continues within 5 s, unless another pause matches the topic."
		}

		c.writeOutcome(w, r, a, "Resume", c.pauseOutcome(b, name, result, note))
	}
}

// pausedKind returns the word for what a pause in b stops.
func (c *console) pausedKind(b *box) string {
	if b == c.outbox {
		return "Topic"
	}
	return "Consumer"
}

// pauseOutcome returns the result page of Pause or Resume. result completes the sentence "Consumer
// “name” ...".
func (c *console) pauseOutcome(b *box, name, result, note string) outcomeView {
	return outcomeView{Result: fmt.Sprintf("%s “%s” %s.", c.pausedKind(b), name, result), Note: note, Label: "Back to the overview"}
}
