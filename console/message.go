package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html/template"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/base/jsonedit"
	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// maxShown is the number of bytes that the console displays of a payload, and of metadata. Larger
// content cannot be edited in the console.
const maxShown = 256 << 10

// numbered parses the message number in the request path.
func numbered(r *http.Request) (int64, error) {
	seq, err := strconv.ParseInt(r.PathValue("seq"), 10, 64)
	if err != nil || seq < 1 {
		return 0, errNoRow
	}
	return seq, nil
}

// message returns the handler of the message page.
func (c *console) message(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		var d detail
		var found []inbox.Finding

		var attempts []inbox.Attempt
		var unread error // the error of the attempts

		seq, err := numbered(r)
		if err == nil {
			err = c.share(ctx, func(ctx context.Context) (err error) {
				if d, err = b.one(ctx, seq, a.Payloads); err == nil {
					found, err = c.findings(ctx, inbox.Lookup{MessageID: d.MessageID})
				}
				if err == nil {
					attempts, unread = c.attempts(ctx, b, d)
				}
				return err
			})
		}
		if errors.Is(err, errNoRow) {
			var moved template.URL
			if moved, err = movedURL(ctx, c, b, r); err == nil {
				w.Header().Set("Location", root(r)+string(moved)) // http.Redirect would drop the path prefix
				w.WriteHeader(http.StatusFound)
				return
			}
		}
		if err != nil {
			c.failed(ctx, w, r, a, err)
			return
		}

		t, _ := tabOf(b, d.Standing())
		actions := slices.DeleteFunc(c.offered(b, t, a), func(does action) bool { return !does.applies(d) })

		data := map[string]any{"Self": fmt.Sprintf("%s/%d", b.name, d.Seq), "Box": b.name, "Message": d, "Findings": found, "Actions": confirmReused(actions, d.row), "Raw": c.cfg.Payload == nil}
		data["State"], data["CopyID"] = d.label(found), copyID(d.MessageID)
		if erase(a) && !d.Erased {
			data["Erasure"] = erasureOf(d)
		}
		if d.FinishedAt.IsZero() || d.State == "dead" {
			data["Pauses"] = c.pausesAffecting(ctx, b, d.Consumer(), d.Topic)
		}

		if a.Payloads && !d.Erased {
			data["Metadata"], data["Payload"] = limitMetadata(metadata(d.Metadata)), c.readable(d)
			data["Correlated"] = correlated(metadata(d.Metadata))
			data["Edit"] = edit(a) && d.State == "dead"
			data["Form"] = c.editForm(d)
		}

		data["Attempts"] = c.attemptsView(ctx, d, attempts, unread)
		c.show(w, r, a, "message", fmt.Sprintf("Message %d in the %s", d.Seq, b.name), data)
	}
}

// metadata decodes a row's metadata. Rows written by other programs may hold invalid JSON, which is
// returned as a single entry.
func metadata(text string) map[string]string {
	var m map[string]string
	if json.Unmarshal([]byte(text), &m) != nil {
		return map[string]string{"invalid metadata": text}
	}
	return m
}

// withoutHeader returns an inbox message's metadata as JSON, without the internal entry in which
// the library records how the message arrived.
func withoutHeader(d detail) string {
	msg := message.NewMessage(d.MessageID, nil)
	if json.Unmarshal([]byte(d.Metadata), &msg.Metadata) != nil {
		return d.Metadata
	}
	queue, _, _, _ := d.asWas()
	rowformat.Decode(queue, msg)
	text, _ := json.Marshal(rowformat.TextMetadata(msg.Metadata))
	return string(text)
}

// message returns the argument of Config.Payload.
func (d detail) message() *message.Message {
	msg := message.NewMessage(d.MessageID, d.Payload)
	msg.Metadata = metadata(d.Metadata)
	return msg
}

// whole removes an incomplete UTF-8 sequence from the end of truncated text.
func whole(text []byte) []byte {
	for range utf8.UTFMax - 1 {
		if r, size := utf8.DecodeLastRune(text); r != utf8.RuneError || size != 1 {
			break
		}
		text = text[:len(text)-1]
	}
	return text
}

// editable reports whether a payload is small enough to edit and a textarea would preserve it.
func editable(payload string) bool {
	ends := strings.Count(payload, "\r\n")
	return len(payload) <= maxShown && utf8.ValidString(payload) &&
		(ends == 0 || ends == strings.Count(payload, "\n")) && ends == strings.Count(payload, "\r") &&
		!strings.ContainsFunc(payload, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t' })
}

// payload returns the handler that serves a payload as a download.
func (c *console) payload(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		if c.cfg.Payload != nil {
			c.refuse(w, r, a, http.StatusForbidden, "Downloads are disabled", "Payloads cannot be downloaded, because Config.Payload is set.")
			return
		}

		var d detail
		seq, err := numbered(r)
		if err == nil {
			d, err = b.one(ctx, seq, true)
		}
		if err != nil {
			c.failed(ctx, w, r, a, err)
			return
		}

		if d.Erased {
			c.refuse(w, r, a, http.StatusGone, "The payload was erased", "")
			return
		}

		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s-%d"`, b.name, d.Seq))
		w.Header().Set("Content-Length", strconv.Itoa(len(d.Payload)))
		_, _ = w.Write(d.Payload)
	}
}

// edit returns the handler that replays or requeues a dead message with a new payload or metadata.
func (c *console) edit(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		if !c.readForm(w, r, a) {
			return
		}

		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		var d detail
		seq, err := numbered(r)
		if err == nil {
			d, err = b.one(ctx, seq, true)
		}
		if errors.Is(err, errNoRow) && identified(r) {
			c.editOutdated(w, r, a, b, http.StatusNotFound)
			return
		}

		if err != nil {
			c.failed(ctx, w, r, a, err)
			return
		}

		change, err := c.edited(d, r, a)
		var note string

		if err == nil && change.Payload != nil && d.State == "dead" {
			change.Payload, note, err = jsonedit.Prepare(d.Payload, change.Payload, forced(r))
		}
		if err == nil {
			err = change.Validate()
		}
		if err != nil {
			c.rejectEdit(w, r, a, b, d, err)
			return
		}

		store := c.cfg.Outbox.Edit
		if b == c.in {
			store = c.cfg.Inbox.EditDead
		}

		answerLater(w)
		changed, err := store(r.Context(), seq, change)
		if errors.Is(err, outboxstore.ErrInvalid) {
			c.rejectEdit(w, r, a, b, d, err)
			return
		}

		c.sample.forget()
		fields := watermill.LogFields{
			"user": a.User, "action": "edit", "box": b.name, "number": seq, "message_uuid": inbox.Clean(d.MessageID, inbox.MaxID), "asked": changed.Asked, "changed": changed.Changed,
			"payload": change.Payload != nil, "metadata": change.Metadata != nil,
		}

		if err != nil {
			logEditFailed.Log(c.cfg.Logger, err, fields)
			c.refuse(w, r, a, http.StatusServiceUnavailable, "Database error", "The edit could not be saved. See the log for the error.")
			return
		}

		logEdited.Log(c.cfg.Logger, fields)
		if changed.Changed == 0 && identified(r) && c.gone(r.Context(), b, seq) { // a concurrent request won, as after a double click
			c.editOutdated(w, r, a, b, http.StatusOK)
			return
		}

		var result did
		c.explain(r.Context(), order{action: action{Done: "edited", state: "dead"}, box: b}, &result, []int64{seq}, nil, changed)
		c.show(w, r, a, "edited", "Edit a message", map[string]any{"Box": b.name, "Message": d, "Changed": changed.Changed > 0, "Unchanged": result.Unchanged, "Note": note})
	}
}

// edited returns the changes that the form makes to d. Browsers submit line endings as CRLF, so
// they are converted to LF unless the original payload contains CRLF.
func (c *console) edited(d detail, r *http.Request, a Access) (m inbox.Edit, err error) {
	m.By = a.User
	if m.By == "" {
		m.By = rowformat.UnnamedEditor
	}

	if values, sent := r.PostForm["payload"]; sent && c.cfg.Payload == nil {
		text := values[0]
		if !bytes.Contains(d.Payload, []byte("\r\n")) {
			text = strings.ReplaceAll(text, "\r\n", "\n")
		}
		if text != string(d.Payload) {
			m.Payload = []byte(text)
		}
	}

	if values, sent := r.PostForm["metadata"]; sent {
		var metadata map[string]string
		if err := json.Unmarshal([]byte(values[0]), &metadata); err != nil || metadata == nil {
			return m, errors.New(`metadata must be a JSON object of strings, such as {"key": "value"}`)
		}

		if before, _ := json.Marshal(metadata); string(before) != canonical(d.Metadata) {
			m.Metadata = metadata
		}
	}

	return m, nil
}

// canonical returns metadata in a normalized JSON form, for comparison.
func canonical(text string) string {
	list, _ := json.Marshal(metadata(text))
	return string(list)
}
