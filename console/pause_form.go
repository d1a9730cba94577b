package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/pauses"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/timeutil"
)

// pauseForm holds the fields of the form that starts or changes a pause.
type pauseForm struct {
	Name, Reason string
	Duration     string // if empty, a new pause has no end, and an existing pause keeps its end

	// Only the form of an existing pause has these fields.
	Version string // identifies the pause that the form shows; see pauses.Version
	Endless bool   // remove the end
}

// parsePauseForm reads the fields of a pause in b. It does not validate them.
func (c *console) parsePauseForm(b *box, v url.Values) pauseForm {
	form := pauseForm{
		Name:     v.Get("name"),
		Reason:   inbox.Clean(strings.TrimSpace(v.Get("reason")), inbox.MaxID),
		Duration: strings.TrimSpace(v.Get("for")),
		Version:  v.Get("version"),
		Endless:  v.Get("endless") == "1",
	}

	// The topic of a new pause is typed by hand. Any other name comes from a link, and is exact.
	if b == c.outbox && form.Version == "" {
		form.Name = strings.TrimSpace(form.Name)
	}

	return form
}

// length parses the duration. It returns 0 if the field is empty.
func (form pauseForm) length() (time.Duration, error) {
	if form.Duration == "" {
		return 0, nil
	}
	if form.Endless {
		return 0, errors.New("a pause without an end has no duration; clear either the duration or the checkbox")
	}

	length, err := timeutil.ParseDuration(form.Duration)
	if err != nil {
		return 0, fmt.Errorf(`invalid "Duration" value %q: %w`, inbox.Clean(form.Duration, maxQuotedBytes), err)
	}

	// A shorter pause could end before it is stored, which the page would report as "already paused".
	if length < time.Second {
		return 0, errors.New("the duration must be at least a second, such as 90s, 30m or 2 hours")
	}

	return length, nil
}

// pauseNameProblem returns a sentence that says why name is not well formed for a pause in b, or "". The inbox takes a
// consumer name, and the outbox a topic pattern. The name need not be in use.
func (c *console) pauseNameProblem(b *box, name string) string {
	subject := "The consumer name "
	fault := rowformat.ConsumerProblem(name)
	if b == c.outbox {
		subject = "The pause "
		fault = storage.OnlyTopics(name).Problem()
		if name == "" {
			fault = `has no topic; enter a topic, or a prefix such as "orders.*"`
		}
	}

	if fault == "" {
		return ""
	}
	return subject + fault + "."
}

// currentPause returns the pause that has exactly this name, or nil. It bypasses the cache of [console.readPauses],
// which can lack another process's change.
func (c *console) currentPause(ctx context.Context, b *box, name string) (*inbox.Pause, error) {
	list, err := c.storeOf(b).Pauses(ctx)
	if err != nil {
		return nil, err
	}
	return pausesView{List: list}.Of(name), nil
}

// showing returns the form as it applies to current, which is nil if the name is not paused.
func (form pauseForm) showing(current *inbox.Pause) pauseForm {
	if current == nil {
		form.Version = ""
		form.Endless = false
		return form
	}

	// A user who has not seen the pause has not chosen to delete its reason.
	if form.Version == "" && form.Reason == "" {
		form.Reason = current.Reason
	}

	form.Version = pauses.Version(*current)
	return form
}

// pauseFormHandler returns the handler of the page that asks for the reason and the duration of a pause. If the name is
// paused, the page changes that pause. The form is submitted to pauseHandler.
func (c *console) pauseFormHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		form := pauseForm{Name: r.URL.Query().Get("name")}
		if problem := c.pauseNameProblem(b, form.Name); problem != "" {
			c.writeError(w, r, a, http.StatusBadRequest, "Nothing was changed.", problem)
			return
		}

		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		current, err := c.currentPause(ctx, b, form.Name)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}

		title := "Pause a " + strings.ToLower(c.pausedKind(b))
		if current != nil {
			title = "Change a pause"
		}

		c.writePage(w, r, a, "pause", title, map[string]any{"Box": b.name, "Form": form.showing(current), "Current": current})
	}
}

// rejectPause shows the form again with the user's input and the problem.
func (c *console) rejectPause(w http.ResponseWriter, r *http.Request, a Access, b *box, form pauseForm, status int, problem string) {
	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	// If the pause cannot be read, the form stays as it was submitted.
	current, err := c.currentPause(ctx, b, form.Name)
	if err == nil {
		form = form.showing(current)
	}

	form.Name = truncate(form.Name, maxFieldBytes)
	form.Duration = inbox.Clean(form.Duration, inbox.MaxID)
	form.Version = inbox.Clean(form.Version, inbox.MaxID)

	c.render(w, r, a, status, "pause", rejectionTitle(status), map[string]any{
		"Box":     b.name,
		"Form":    form,
		"Current": current,
		"Problem": inbox.Clean(problem, maxProblemBytes),
	})
}
