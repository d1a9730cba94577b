package console

import (
	"context"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// The edit form is submitted to a URL with the message's number. A successful edit gives the message a new number.
// If the user then reloads the result or submits the form again, the number in the URL no longer exists. The URL
// therefore also has the message ID, by which the handlers in this file can still find the message.

// editURL returns the relative URL to which the edit form of d is submitted.
func editURL(d messageDetail) template.URL {
	// The identity is the query string with the message ID and the consumer or topic. Only a row that another
	// program has written can exceed this limit. Its identity is omitted, because the URL could be too long to
	// submit.
	const maxIdentity = 4 << 10
	page, identity, _ := strings.Cut(string(d.URL()), "?")
	if len(identity) > maxIdentity {
		return template.URL(page + "/edit")
	}
	return template.URL(page + "/edit?" + identity)
}

// editReloadHandler returns the handler that redirects a GET request for an edit's URL to the message's page. A
// browser without JavaScript shows that URL with the result, so a user can open it again. The
// redirect retains the query with the message ID, so the message's page can redirect to the new number.
func (c *console) editReloadHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		seq, err := parseMessageNumber(r)
		if err != nil {
			c.writeQueryError(r.Context(), w, r, a, err)
			return
		}
		page := fmt.Sprintf("%s%s/%d?%s", rootURL(r), b.name, seq, r.URL.Query().Encode())
		w.Header().Set("Location", strings.TrimSuffix(page, "?")) // http.Redirect would drop the path prefix
		w.WriteHeader(http.StatusFound)
	}
}

// hasMessageID reports whether the URL of r has a message ID.
func hasMessageID(r *http.Request) bool { return r.URL.Query().Get("id") != "" }

// isNumberGone reports whether b has no message with the number seq. It returns false if the query fails.
func (c *console) isNumberGone(ctx context.Context, b *box, seq int64) bool {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	_, err := b.readMessage(ctx, seq, withoutPayload)
	return errors.Is(err, errMessageNotFound)
}

// writeOutdatedEdit responds to an edit of a number that no longer exists with the message's current state.
// It does not redirect: the form may be stale instead of resubmitted, and then the user must learn
// that the edit was not saved.
//
// The message is looked up by the ID in the URL. If that ID is invalid, the page shows no state.
func (c *console) writeOutdatedEdit(w http.ResponseWriter, r *http.Request, a Access, b *box, status int) {
	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	l := inbox.Lookup{MessageID: r.URL.Query().Get("id")}
	var found []inbox.Finding
	if l.Validate() == nil {
		var err error
		found, err = c.readFindings(ctx, l)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}
	}

	c.render(w, r, a, status, "edited", "Edit a message", map[string]any{
		"Box":      b.name,
		"Outdated": true,
		"Message":  l,
		"Findings": viewFindings(found),
	})
}
