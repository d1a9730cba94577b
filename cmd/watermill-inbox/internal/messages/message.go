package messages

import (
	"encoding/base64"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/render"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/msgstate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// listJSON is the output of list. The output of show is a single entry.
//
// Outbox entries are outbox objects. In "inbox show" and in the inbox lists dead, retrying, waiting
// and failing, an entry's "state" names its object: dead, waiting, failing or edited. The other
// inbox lists have finding objects. For a message in any other state, "inbox show" has a stored object.
type listJSON[Entry any] struct {
	Messages []Entry `json:"messages"`
}

func newListJSON[Entry any](entries []Entry) listJSON[Entry] {
	return listJSON[Entry]{Messages: entries}
}

// messageJSON holds the JSON fields that inbox and outbox rows share.
type messageJSON struct {
	Topic          string            `json:"topic"`
	MessageID      string            `json:"message_id"`
	Tenant         string            `json:"tenant,omitempty"`
	IdempotencyKey string            `json:"idempotency_key,omitempty"`
	OrderingKey    string            `json:"ordering_key,omitempty"`
	ContentType    string            `json:"content_type,omitempty"`
	Source         string            `json:"source,omitempty"`
	OccurredAt     *time.Time        `json:"occurred_at,omitempty"`
	Metadata       map[string]string `json:"metadata,omitempty"` // only in the output of show
	// Payload is base64-encoded unless it is valid UTF-8.
	Payload         *string `json:"payload,omitempty"`
	PayloadEncoding string  `json:"payload_encoding,omitempty"` // "text" or "base64"
	Erased          bool    `json:"erased,omitempty"`
	Purged          bool    `json:"purged,omitempty"` // a purge has deleted the data of a canceled inbox message
	// AttemptErrors lists the last 10 failed attempts, newest first. Only show sets it.
	AttemptErrors attemptsJSON `json:"attempt_errors,omitempty"`
}

// messageParts selects the optional fields of a messageJSON. Lists omit both.
type messageParts struct {
	metadata bool
	payload  bool
}

// newMessageJSON converts an envelope. It adds the metadata and the payload only if include selects them.
func newMessageJSON(e outboxstore.Envelope, include messageParts) messageJSON {
	m := messageJSON{
		Topic:          e.Topic,
		Tenant:         e.Tenant,
		IdempotencyKey: e.IdempotencyKey,
		OrderingKey:    e.OrderingKey,
		ContentType:    e.ContentType,
		Source:         e.Source,
		OccurredAt:     render.JSONTime(e.OccurredAt),
	}

	if e.Message == nil {
		return m // the row could not be decoded
	}

	m.MessageID = e.Message.UUID
	if include.metadata {
		m.Metadata = e.Message.Metadata
	}

	if include.payload {
		text := string(e.Message.Payload)
		m.PayloadEncoding = "text"
		if !utf8.ValidString(text) {
			text = base64.StdEncoding.EncodeToString(e.Message.Payload)
			m.PayloadEncoding = "base64"
		}

		m.Payload = &text
	}

	return m
}

// write prints one field per line, without the payload.
func (m messageJSON) write(w io.Writer) {
	if m.Erased {
		render.Field(w, "data", "erased")
	}
	if m.Purged {
		render.Field(w, "data", "purged")
	}

	render.Field(w, "topic", m.Topic)
	render.Field(w, "message ID", m.MessageID)
	render.Field(w, "tenant", m.Tenant)
	render.Field(w, "idempotency key", m.IdempotencyKey)
	render.Field(w, "ordering key", m.OrderingKey)
	render.Field(w, "content type", m.ContentType)
	render.Field(w, "source", m.Source)

	if m.OccurredAt != nil {
		render.Field(w, "occurred at", render.Time(*m.OccurredAt))
	}

	for _, key := range slices.Sorted(maps.Keys(m.Metadata)) {
		render.Row(w, "metadata:", fmt.Sprintf("%s = %s", key, m.Metadata[key]))
	}
}

// writePayload prints the payload, unless it was not requested or was erased. Call it last, because the payload may
// be long.
func (m messageJSON) writePayload(w io.Writer) {
	if m.Payload == nil || m.Erased {
		return
	}
	render.Row(w, fmt.Sprintf("payload (%s):", m.PayloadEncoding))
	for text := range strings.Lines(*m.Payload) {
		render.Row(w, render.Line(text))
	}
}

// lineBreaksToSpaces joins the lines of an error. render.Row would show a replacement character for each break.
var lineBreaksToSpaces = strings.NewReplacer("\r\n", " ", "\n", " ", "\t", " ")

// errorCell formats an error, which may have several lines, for one cell of a table.
func errorCell(text string) string {
	return render.Truncate(lineBreaksToSpaces.Replace(text))
}

// withoutPlaceholder returns the last error of a waiting inbox message for display. For a message that has never
// failed, the store can report a placeholder about its ordering key instead. That text is dropped, because the
// message's state already says why it waits.
func withoutPlaceholder(text string) string {
	if text == msgstate.NeverFailedText {
		return ""
	}
	return text
}
