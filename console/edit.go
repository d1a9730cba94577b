package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/jsonedit"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file saves the edit of a dead message. edit_form.go builds the form, and edit_reload.go handles
// a form that is submitted twice.
//
// An edit stores the former content as a separate row, the original, and queues the changed message under a new
// number. The form's URL has the message ID too, so a request for the old number can still report on the message.

var errUnchangedEdit = errors.New("the payload and the metadata are unchanged; change one of them, or go back to the message to deliver it as it is")

// editHandler returns the handler that replays or requeues a dead message with a new payload or metadata.
//
// The handler validates the form, saves the edit through the store, invalidates the cached counts and logs the edit.
// If the form is invalid, the handler shows it again and changes nothing.
func (c *console) editHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		seq, d, err := b.readMessageInPath(ctx, r)

		// A missing number means that the message has been edited, replayed or discarded since the form was loaded,
		// perhaps by this same form.
		if errors.Is(err, errMessageNotFound) && hasMessageID(r) {
			c.writeOutdatedEdit(w, r, a, b, http.StatusNotFound)
			return
		}

		if errors.Is(err, errMessageNotFound) {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}
		if err != nil {
			c.rejectUnreadEdit(ctx, w, r, a, b, seq, err)
			return
		}

		change, note, err := c.prepareEdit(d, r, a)
		if err != nil {
			c.rejectEdit(w, r, a, b, d, http.StatusBadRequest, err.Error())
			return
		}

		saveEdit := c.cfg.Outbox.Edit // not called if Outbox is nil, because b is then the inbox
		if b == c.inbox {
			saveEdit = c.cfg.Inbox.EditDead
		}

		// Config.Timeout limits only reads, so the change gets the request's context instead of ctx.
		extendWriteDeadline(w)
		changed, err := saveEdit(r.Context(), seq, change)
		if errors.Is(err, outboxstore.ErrInvalid) {
			c.rejectEdit(w, r, a, b, d, http.StatusBadRequest, err.Error())
			return
		}

		// An edit has its own log events, so it does not use c.auditAndInvalidate, and must invalidate the cached
		// counts itself.
		c.sampler.invalidate()
		fields := watermill.LogFields{
			"user":         a.User,
			"action":       "edit",
			"box":          b.name,
			"number":       seq,
			"message_uuid": inbox.Clean(d.MessageID, inbox.MaxID),
			"asked":        changed.Asked,
			"changed":      changed.Changed,
			"payload":      change.Payload != nil,
			"metadata":     change.Metadata != nil,
		}

		if err != nil {
			logEditFailed.Log(c.cfg.Logger, err, fields)
			c.rejectEdit(w, r, a, b, d, http.StatusServiceUnavailable, "The edit could not be saved. See the log for the error.")
			return
		}
		logEdited.Log(c.cfg.Logger, fields)

		// After a double click, two requests both read the message above. The first edit gives it a new number, so the
		// second changes nothing, and finds the old number gone.
		if changed.Changed == 0 && hasMessageID(r) && c.isNumberGone(r.Context(), b, seq) {
			c.writeOutdatedEdit(w, r, a, b, http.StatusOK)
			return
		}

		// If the store changed nothing, the page gives the message's current state as the reason.
		var unchanged []string
		if changed.Changed == 0 {
			unchanged = explainUnedited(ctx, b, seq)
		}

		c.writePage(w, r, a, "edited", "Edit a message", map[string]any{
			"Box":       b.name,
			"Message":   d,
			"Changed":   changed.Changed > 0,
			"Unchanged": unchanged,
			"Note":      note,
		})
	}
}

// prepareEdit returns the validated changes that the form makes to d. note is a remark about the new
// payload for the result page, if there is one.
func (c *console) prepareEdit(d messageDetail, r *http.Request, a Access) (change inbox.Edit, note string, err error) {
	change, err = c.parseEdit(d, r, a)
	if err != nil {
		return inbox.Edit{}, "", err
	}

	// If the stored payload is JSON, the new one must be valid JSON too, unless the user has turned the check
	// off. A message that is no longer dead skips the check, because the store will not change it.
	if change.Payload != nil && d.State == "dead" {
		change.Payload, note, err = jsonedit.Prepare(d.Payload, change.Payload, skipsJSONCheck(r))
		if err != nil {
			return inbox.Edit{}, "", err
		}
	}

	if change.Payload == nil && change.Metadata == nil {
		return inbox.Edit{}, "", errUnchangedEdit
	}
	if err := change.Validate(); err != nil {
		return inbox.Edit{}, "", err
	}

	return change, note, nil
}

// parseEdit returns the changes that the form makes to d. Browsers submit line endings as CRLF, so
// they are converted to LF unless the original payload contains CRLF.
//
// A field that is absent or equals the stored content stays nil in the result, which leaves that content
// unchanged. With Config.Payload, the user cannot see the stored payload, so a submitted payload is ignored.
func (c *console) parseEdit(d messageDetail, r *http.Request, a Access) (edit inbox.Edit, err error) {
	edit.By = a.User
	if edit.By == "" {
		edit.By = rowformat.UnnamedEditor
	}

	if values, sent := r.PostForm["payload"]; sent && c.cfg.Payload == nil {
		text := values[0]
		if !bytes.Contains(d.Payload, []byte("\r\n")) {
			text = strings.ReplaceAll(text, "\r\n", "\n")
		}
		if text != string(d.Payload) {
			edit.Payload = []byte(text)
		}
	}

	if values, sent := r.PostForm["metadata"]; sent {
		var metadata map[string]string
		isObject := json.Unmarshal([]byte(values[0]), &metadata) == nil && metadata != nil // "null" decodes without an error
		if !isObject {
			return edit, errors.New(`metadata must be a JSON object of strings, such as {"key": "value"}`)
		}

		// Both sides are encoded again, so that spacing and the order of keys do not count as a change. Encoding a map
		// of strings cannot fail.
		submitted, _ := json.Marshal(metadata)
		if string(submitted) != canonicalMetadata(d.Metadata) {
			edit.Metadata = metadata
		}
	}

	return edit, nil
}

// canonicalMetadata returns metadata in a normalized JSON form, for comparison.
func canonicalMetadata(text string) string {
	encoded, _ := json.Marshal(decodeMetadata(text)) // cannot fail for a map of strings
	return string(encoded)
}
