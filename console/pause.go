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
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/base/timeutil"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// This file serves the requests that pause and resume a consumer or an outbox topic. The name of an outbox pause
// is a pattern: a topic, or a prefix followed by "*". pauses.go reads the existing pauses for display.

// servePauseForm serves the page that asks for the reason and the duration of a consumer's pause. It changes nothing;
// the form is submitted to pauseHandler.
func (c *console) servePauseForm(w http.ResponseWriter, r *http.Request, a Access) {
	name := r.URL.Query().Get("name")
	if !c.validatePauseOrRespond(w, r, a, c.inbox, name) {
		return
	}

	c.writePage(w, r, a, "pause", "Pause a consumer", map[string]any{"Name": name})
}

// pauseHandler returns the handler that pauses a consumer or an outbox topic, and records the request in the audit
// log. For the outbox, the result page warns if no stored message matches the topic or prefix.
func (c *console) pauseHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		p := inbox.Pause{
			Name:   r.PostForm.Get("name"),
			By:     a.User,
			Reason: inbox.Clean(strings.TrimSpace(r.PostForm.Get("reason")), inbox.MaxID),
		}
		note := "Its handlers stop starting within 5 s. Running handlers finish."
		if b == c.outbox {
			p.Name = strings.TrimSpace(p.Name) // a topic is typed by hand; a consumer's name comes from a link, and is exact
			note = "Forwarders stop publishing it within 5 s. Its messages wait in the outbox."
		}

		if !c.validatePauseOrRespond(w, r, a, b, p.Name) {
			return
		}

		lengthText := strings.TrimSpace(r.PostForm.Get("for"))
		length, err := parsePauseLength(lengthText)
		if err != nil {
			c.writeError(w, r, a, http.StatusBadRequest, "Nothing was changed.", "The duration "+err.Error()+".")
			return
		}

		result := "is paused"
		audited := watermill.LogFields{"name": p.Name, "reason": p.Reason}
		if length > 0 {
			p.Until = time.Now().Add(length)
			result += " for " + lengthText
			audited["for"] = length.String()
		}

		extendWriteDeadline(w)
		changed, err := c.storeOf(b).Pause(r.Context(), p)
		c.auditOneAndInvalidate(a, "pause", b, audited, changed, err)

		if !changed {
			result = "was already paused"
			note = "The existing pause and its reason were not changed."
			if length > 0 {
				note += " To shorten it, resume it first."
			}
		}

		if b == c.outbox && err == nil && c.lacksTopic(r.Context(), p.Name) {
			note = "The outbox has no messages that match this name. If it is wrong, the pause stops nothing. Letter case matters."
		}

		c.writeOutcome(w, r, a, "Pause", c.pauseOutcome(b, p.Name, result, note), err)
	}
}

// parsePauseLength parses the duration of a pause. It returns 0 for empty text, which means that the pause has no end.
func parsePauseLength(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}

	// A shorter pause could end before it is stored, which the page would report as "already paused".
	length, err := timeutil.ParseAge(text)
	if err != nil || length < time.Second {
		return 0, errors.New("must be at least a second, such as 90s, 30m, 2h or 1d; leave it empty for a pause without an end")
	}

	return length, nil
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
	err := c.outbox.queryEach(ctx, "outbox_next_topic", []any{prefix}, func(scan func(...any) error) error {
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
		if !c.validatePauseOrRespond(w, r, a, b, name) {
			return
		}

		extendWriteDeadline(w)
		changed, err := c.storeOf(b).Resume(r.Context(), name)
		c.auditOneAndInvalidate(a, "resume", b, watermill.LogFields{"name": name}, changed, err)

		result := "was resumed"
		note := "Its handlers start again within a few seconds."
		switch {
		case !changed:
			result = "has no pause to end"
			note = ""
		case b == c.outbox:
			note = "Publishing continues within 5 s, unless another pause matches the topic."
		}

		c.writeOutcome(w, r, a, "Resume", c.pauseOutcome(b, name, result, note), err)
	}
}

// validatePauseOrRespond reports whether name is well formed for a pause in b: a consumer name for the inbox, or a
// topic pattern for the outbox. It does not check that the name is in use. If the name is invalid, it responds with an
// error page.
func (c *console) validatePauseOrRespond(w http.ResponseWriter, r *http.Request, a Access, b *box, name string) bool {
	subject := "The consumer name "
	fault := rowformat.ConsumerProblem(name)
	if b == c.outbox {
		subject = "The pause "
		fault = storage.OnlyTopics(name).Problem()
		if name == "" {
			fault = `has no topic; enter a topic, or a prefix such as "orders.*"`
		}
	}

	if fault != "" {
		c.writeError(w, r, a, http.StatusBadRequest, "Nothing was changed.", subject+fault+".")
		return false
	}

	return true
}

// pauseOutcome returns the result page of Pause or Resume. result completes the sentence "Consumer
// “name” ...".
func (c *console) pauseOutcome(b *box, name, result, note string) outcomeView {
	kind := "Consumer"
	if b == c.outbox {
		kind = "Topic"
	}
	return outcomeView{Result: fmt.Sprintf("%s “%s” %s.", kind, name, result), Note: note, Label: "Back to the overview"}
}
