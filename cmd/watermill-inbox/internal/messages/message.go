// Package messages implements the commands that inspect and change messages: find, failures,
// stats, inbox and outbox.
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

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/output"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// messageJSON is what inbox and outbox rows have in common, in JSON.
type messageJSON struct {
	Topic          string            `json:"topic"`
	MessageID      string            `json:"message_id"`
	Tenant         string            `json:"tenant,omitempty"`
	IdempotencyKey string            `json:"idempotency_key,omitempty"`
	OrderingKey    string            `json:"ordering_key,omitempty"`
	ContentType    string            `json:"content_type,omitempty"`
	Source         string            `json:"source,omitempty"`
	OccurredAt     *time.Time        `json:"occurred_at,omitempty"`
	Metadata       map[string]string `json:"metadata,omitempty"`
	// Payload is text, or base64 of bytes that are none.
	Payload         *string `json:"payload,omitempty"`
	PayloadEncoding string  `json:"payload_encoding,omitempty"` // "text" or "base64"
}

// newMessage takes metadata and payload only if they are asked for: lists leave both out.
func newMessageJSON(e outboxstore.Envelope, metadata, payload bool) messageJSON {
	m := messageJSON{
		Topic: e.Topic, Tenant: e.Tenant, IdempotencyKey: e.IdempotencyKey, OrderingKey: e.OrderingKey,
		ContentType: e.ContentType, Source: e.Source, OccurredAt: output.JSONTime(e.OccurredAt),
	}
	if e.Message == nil {
		return m // a row that cannot be decoded
	}
	m.MessageID = e.Message.UUID
	if metadata {
		m.Metadata = e.Message.Metadata
	}
	if payload {
		text := string(e.Message.Payload)
		m.PayloadEncoding = "text"
		if !utf8.ValidString(text) {
			text, m.PayloadEncoding = base64.StdEncoding.EncodeToString(e.Message.Payload), "base64"
		}
		m.Payload = &text
	}
	return m
}

// write shows the message, a field a line.
func (m messageJSON) write(w io.Writer) {
	output.Field(w, "topic", m.Topic)
	output.Field(w, "message id", m.MessageID)
	output.Field(w, "tenant", m.Tenant)
	output.Field(w, "idempotency key", m.IdempotencyKey)
	output.Field(w, "ordering key", m.OrderingKey)
	output.Field(w, "content type", m.ContentType)
	output.Field(w, "source", m.Source)
	if m.OccurredAt != nil {
		output.Field(w, "occurred at", output.Time(*m.OccurredAt))
	}
	for _, key := range slices.Sorted(maps.Keys(m.Metadata)) {
		output.Row(w, "metadata:", fmt.Sprintf("%s = %s", key, m.Metadata[key]))
	}
}

// writePayload comes last: it may be long.
func (m messageJSON) writePayload(w io.Writer) {
	if m.Payload == nil {
		return
	}
	output.Row(w, fmt.Sprintf("payload (%s):", m.PayloadEncoding))
	for text := range strings.Lines(*m.Payload) {
		output.Row(w, strings.ReplaceAll(strings.TrimRight(text, "\r\n"), "\t", "    "))
	}
}
