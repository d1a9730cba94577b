package console

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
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

// parseMessageNumber parses the message number in the request path.
func parseMessageNumber(r *http.Request) (int64, error) {
	seq, err := strconv.ParseInt(r.PathValue("seq"), 10, 64)
	if err != nil || seq < 1 {
		return 0, errMessageNotFound
	}
	return seq, nil
}

// messagePage holds the results of the message page's queries.
type messagePage struct {
	message     messageDetail
	findings    []inbox.Finding // the state of the message's ID in every consumer and topic
	attempts    []inbox.Attempt
	attemptsErr error // the page is shown even if the attempts cannot be read
}

// readMessagePage runs the queries for the message whose number is in the path of r.
func (c *console) readMessagePage(ctx context.Context, r *http.Request, a Access, b *box) (p messagePage, err error) {
	seq, err := parseMessageNumber(r)
	if err != nil {
		return p, err
	}

	err = c.share(ctx, func(ctx context.Context) (err error) {
		p.message, err = b.readMessage(ctx, seq, a.Payloads)
		if err != nil {
			return err
		}

		p.findings, err = c.readFindings(ctx, inbox.Lookup{MessageID: p.message.MessageID})
		if err != nil {
			return err
		}

		p.attempts, p.attemptsErr = c.readAttempts(ctx, b, p.message)
		return nil
	})
	return p, err
}

// messageHandler returns the handler of the message page.
func (c *console) messageHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		p, err := c.readMessagePage(ctx, r, a, b)
		if errors.Is(err, errMessageNotFound) { // a replay gives the message a new number
			moved, err := movedURL(ctx, c, b, r)
			if err != nil {
				c.writeQueryError(ctx, w, r, a, err)
				return
			}

			w.Header().Set("Location", rootURL(r)+string(moved)) // http.Redirect would drop the path prefix
			w.WriteHeader(http.StatusFound)
			return
		}
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}

		d := p.message
		t, _ := tabOf(b, d.ActionState())
		actions := slices.DeleteFunc(c.offeredActions(b, t, a), func(candidate action) bool { return !candidate.appliesToMessage(d) })

		data := map[string]any{
			"Self":     fmt.Sprintf("%s/%d", b.name, d.Seq),
			"Box":      b.name,
			"Message":  d,
			"Findings": p.findings,
			"Actions":  confirmReused(actions, d.row),
			"Raw":      c.cfg.Payload == nil,
			"State":    d.label(p.findings),
			"CopyID":   copyID(d.MessageID),
		}
		if mayErase(a) && !d.Erased {
			data["Erasure"] = erasureOf(d)
		}
		if d.FinishedAt.IsZero() || d.State == "dead" {
			data["Pauses"] = c.pausesAffecting(ctx, b, d.Consumer(), d.Topic)
		}

		if a.Payloads && !d.Erased {
			data["Metadata"] = limitMetadata(decodeMetadata(d.Metadata))
			data["Payload"] = c.formatPayload(d)
			data["Correlated"] = correlationQuery(decodeMetadata(d.Metadata))
			data["Edit"] = mayEdit(a) && d.State == "dead"
			data["Form"] = c.editForm(d)
		}

		data["Attempts"] = c.attemptsView(ctx, d, p.attempts, p.attemptsErr)
		c.writePage(w, r, a, "message", fmt.Sprintf("Message %d in the %s", d.Seq, b.name), data)
	}
}

// decodeMetadata decodes a row's metadata. Rows written by other programs may hold invalid JSON, which is
// returned as a single entry.
func decodeMetadata(text string) map[string]string {
	var m map[string]string
	if json.Unmarshal([]byte(text), &m) != nil {
		return map[string]string{"invalid metadata": text}
	}
	return m
}

// withoutHeader returns an inbox message's metadata as JSON, without the internal entry in which
// the library records how the message arrived.
func withoutHeader(d messageDetail) string {
	msg := message.NewMessage(d.MessageID, nil)
	if json.Unmarshal([]byte(d.Metadata), &msg.Metadata) != nil {
		return d.Metadata
	}
	queue, _, _, _ := d.decodeOriginal()
	rowformat.Decode(queue, msg)
	text, _ := json.Marshal(rowformat.TextMetadata(msg.Metadata))
	return string(text)
}

// message returns the argument of Config.Payload.
func (d messageDetail) message() *message.Message {
	msg := message.NewMessage(d.MessageID, d.Payload)
	msg.Metadata = decodeMetadata(d.Metadata)
	return msg
}

// trimPartialRune removes an incomplete UTF-8 sequence from the end of truncated text.
func trimPartialRune(text []byte) []byte {
	for range utf8.UTFMax - 1 {
		if r, size := utf8.DecodeLastRune(text); r != utf8.RuneError || size != 1 {
			break
		}
		text = text[:len(text)-1]
	}
	return text
}

// isEditable reports whether a payload is small enough to edit and a textarea would preserve it.
func isEditable(payload string) bool {
	if len(payload) > maxShown || !utf8.ValidString(payload) {
		return false
	}

	// Browsers submit every line ending as CRLF, so only uniform line endings can be restored.
	crlfs := strings.Count(payload, "\r\n")
	mixedEndings := crlfs != 0 && crlfs != strings.Count(payload, "\n")
	hasLoneCR := crlfs != strings.Count(payload, "\r")
	if mixedEndings || hasLoneCR {
		return false
	}

	return !strings.ContainsFunc(payload, func(r rune) bool {
		return unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t'
	})
}

// readRequested returns the message whose number is in the path of r, with its payload.
func (b *box) readRequested(ctx context.Context, r *http.Request) (seq int64, d messageDetail, err error) {
	seq, err = parseMessageNumber(r)
	if err != nil {
		return 0, messageDetail{}, err
	}

	d, err = b.readMessage(ctx, seq, withPayload)
	return seq, d, err
}

// downloadHandler returns the handler that serves a payload as a download.
func (c *console) downloadHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		if c.cfg.Payload != nil {
			c.writeError(w, r, a, http.StatusForbidden, "Downloads are disabled",
				"Payloads cannot be downloaded, because Config.Payload is set.")
			return
		}

		_, d, err := b.readRequested(ctx, r)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}

		if d.Erased {
			c.writeError(w, r, a, http.StatusGone, "The payload was erased", "")
			return
		}

		w.Header().Set("Content-Type", "application/octet-stream")
		w.Header().Set("Content-Disposition", fmt.Sprintf(`attachment; filename="%s-%d"`, b.name, d.Seq))
		w.Header().Set("Content-Length", strconv.Itoa(len(d.Payload)))
		_, _ = w.Write(d.Payload)
	}
}

// editHandler returns the handler that replays or requeues a dead message with a new payload or metadata.
func (c *console) editHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		if !c.readForm(w, r, a) {
			return
		}

		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		seq, d, err := b.readRequested(ctx, r)
		if errors.Is(err, errMessageNotFound) && hasMessageID(r) {
			c.writeOutdatedEdit(w, r, a, b, http.StatusNotFound)
			return
		}

		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}

		change, note, err := c.prepareEdit(d, r, a)
		if err != nil {
			c.rejectEdit(w, r, a, b, d, err)
			return
		}

		store := c.cfg.Outbox.Edit
		if b == c.in {
			store = c.cfg.Inbox.EditDead
		}

		extendWriteDeadline(w)
		changed, err := store(r.Context(), seq, change)
		if errors.Is(err, outboxstore.ErrInvalid) {
			c.rejectEdit(w, r, a, b, d, err)
			return
		}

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
			c.writeError(w, r, a, http.StatusServiceUnavailable, "Database error",
				"The edit could not be saved. See the log for the error.")
			return
		}
		logEdited.Log(c.cfg.Logger, fields)

		// If the number no longer exists, a concurrent request won, as after a double click.
		if changed.Changed == 0 && hasMessageID(r) && c.isGone(r.Context(), b, seq) {
			c.writeOutdatedEdit(w, r, a, b, http.StatusOK)
			return
		}

		// If the store changed nothing, the page gives the message's current state as the reason.
		var result changeResult
		asOrder := order{action: action{Done: "edited", state: "dead"}, box: b}
		c.explainUnchanged(r.Context(), asOrder, &result, []int64{seq}, nil, changed)

		c.writePage(w, r, a, "edited", "Edit a message", map[string]any{
			"Box":       b.name,
			"Message":   d,
			"Changed":   changed.Changed > 0,
			"Unchanged": result.Unchanged,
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

	if change.Payload != nil && d.State == "dead" {
		change.Payload, note, err = jsonedit.Prepare(d.Payload, change.Payload, skipsJSONCheck(r))
		if err != nil {
			return inbox.Edit{}, "", err
		}
	}

	if err := change.Validate(); err != nil {
		return inbox.Edit{}, "", err
	}

	return change, note, nil
}

// parseEdit returns the changes that the form makes to d. Browsers submit line endings as CRLF, so
// they are converted to LF unless the original payload contains CRLF.
func (c *console) parseEdit(d messageDetail, r *http.Request, a Access) (m inbox.Edit, err error) {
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
		isObject := json.Unmarshal([]byte(values[0]), &metadata) == nil && metadata != nil // "null" decodes without an error
		if !isObject {
			return m, errors.New(`metadata must be a JSON object of strings, such as {"key": "value"}`)
		}

		submitted, _ := json.Marshal(metadata)
		if string(submitted) != canonicalMetadata(d.Metadata) {
			m.Metadata = metadata
		}
	}

	return m, nil
}

// canonicalMetadata returns metadata in a normalized JSON form, for comparison.
func canonicalMetadata(text string) string {
	list, _ := json.Marshal(decodeMetadata(text))
	return string(list)
}
