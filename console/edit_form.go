package console

import (
	"context"
	"fmt"
	"html/template"
	"net/http"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/jsonedit"
)

// editForm holds the fields of the form that edits a dead message.
type editForm struct {
	URL               template.URL
	Payload, Metadata string
	Editable          bool // whether the form has a payload field
	MetadataEditable  bool // whether the form has a metadata field
	JSON              bool // whether the new payload must be valid JSON
	Force             bool // whether the checkbox that skips the JSON check is checked
}

// newEditForm returns the form with the stored content of d. It omits the field for the payload or the metadata if that
// content cannot be edited safely.
func (c *console) newEditForm(d messageDetail) editForm {
	form := editForm{URL: editURL(d)}

	// An edit replaces all of the metadata. If the form showed only some entries, saving it would delete the
	// others.
	if m := limitMetadata(decodeMetadata(d.Metadata)); m.Omitted == 0 {
		form.Metadata = asJSON(m.Entries)
		form.MetadataEditable = true
	}

	// Config.Payload may redact secrets, which a field with the stored payload would reveal.
	if payload := string(d.Payload); c.cfg.Payload == nil && isEditable(payload) {
		form.Payload = payload
		form.Editable = true
		form.JSON = jsonedit.ChecksEditsOf(d.Payload)
	}

	return form
}

// skipsJSONCheck reports whether the user chose to skip the JSON check.
func skipsJSONCheck(r *http.Request) bool { return r.PostForm.Get("force") == "1" }

// rejectEdit responds to an edit that was invalid or could not be saved. It shows the form again with the submitted text, so that
// the user's changes are not lost.
func (c *console) rejectEdit(w http.ResponseWriter, r *http.Request, a Access, b *box, d messageDetail, status int, problem string) {
	title := rejectionTitle(status)

	// The message has left the dead state since the form was loaded. It can no longer be edited, so show only the
	// error.
	if d.State != "dead" {
		c.writeError(w, r, a, status, title, problem)
		return
	}

	form := c.newEditForm(d)
	form.Force = skipsJSONCheck(r)

	if r.PostForm.Has("payload") {
		form.Payload = r.PostForm.Get("payload")
	}
	if r.PostForm.Has("metadata") {
		form.Metadata = r.PostForm.Get("metadata")
	}

	c.render(w, r, a, status, "message", title, map[string]any{
		"Box":     b.name,
		"Message": d,
		"Form":    form,
		"Problem": problem,
	})
}

// rejectUnreadEdit responds to an edit of a message that could not be read. The form is built from the submitted
// fields alone. ctx must be the context of the query that failed with err.
func (c *console) rejectUnreadEdit(ctx context.Context, w http.ResponseWriter, r *http.Request, a Access, b *box, seq int64, err error) {
	c.logQueryError(ctx, err)
	status, why := c.describeQueryError(ctx, err)

	var d messageDetail
	d.Seq = seq

	form := editForm{
		URL:              template.URL(fmt.Sprintf("%s/%d/edit?%s", b.name, seq, r.URL.Query().Encode())),
		Payload:          r.PostForm.Get("payload"),
		Metadata:         r.PostForm.Get("metadata"),
		Editable:         r.PostForm.Has("payload"),
		MetadataEditable: r.PostForm.Has("metadata"),
		JSON:             skipsJSONCheck(r), // the checkbox is shown only to retain its tick
		Force:            skipsJSONCheck(r),
	}

	c.render(w, r, a, status, "message", "Nothing was changed.", map[string]any{
		"Box":     b.name,
		"Message": d,
		"Form":    form,
		"Problem": why,
	})
}

// isEditable reports whether a payload is small enough to edit and a textarea would preserve it.
func isEditable(payload string) bool {
	if len(payload) > maxShownBytes || !utf8.ValidString(payload) {
		return false
	}

	// Browsers submit every line ending as CRLF, so only uniform line endings can be restored.
	crlfs := strings.Count(payload, "\r\n")
	mixedEndings := crlfs != 0 && crlfs != strings.Count(payload, "\n")
	hasLoneCR := crlfs != strings.Count(payload, "\r")
	if mixedEndings || hasLoneCR {
		return false
	}

	// A payload with any other control character is not plain text.
	return !strings.ContainsFunc(payload, func(r rune) bool {
		return unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t'
	})
}
