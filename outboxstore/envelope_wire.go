package outboxstore

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
)

// wireRow is the JSON form of a row to insert. The field names must match those in outbox.sql.
type wireRow struct {
	N        int     `json:"n"`     // position in the caller's order
	Place    int     `json:"place"` // position in the insert order
	Seq      *int64  `json:"seq"`   // if null, the statement assigns a sequence number
	Topic    string  `json:"topic"`
	ID       string  `json:"id"`
	Tenant   string  `json:"tenant"`
	Key      *string `json:"key"`
	Ordering *string `json:"ordering"`
	Metadata string  `json:"metadata"`
	Type     *string `json:"type"`
	Source   *string `json:"source"`
	Occurred *int64  `json:"occurred"`
	Due      *int64  `json:"due"`

	// Start, which counts from 1, and Size locate the payload in the result of joinPayloads.
	Start int `json:"start"`
	Size  int `json:"size"`

	payload []byte // see joinPayloads and encodeHexList
}

// wireIdentity is the JSON form of the keys used to look up an envelope's row.
type wireIdentity struct {
	N      int     `json:"n"`
	Topic  string  `json:"topic"`
	ID     string  `json:"id"`
	Tenant string  `json:"tenant"`
	Key    *string `json:"key"`
}

func encodeRow(e *Envelope, metadata string) wireRow {
	return wireRow{
		Topic: e.Topic, ID: e.Message.UUID, Tenant: e.Tenant, Key: nilIfEmpty(e.IdempotencyKey), Ordering: nilIfEmpty(e.OrderingKey),
		payload: e.Message.Payload, Metadata: metadata,
		Type: nilIfEmpty(e.ContentType), Source: nilIfEmpty(e.Source), Occurred: micros(e.OccurredAt), Due: micros(e.dueAt()),
	}
}

// insertedRow is an element of an insert statement's result.
type insertedRow struct {
	seq, due  int64
	topic, id string
}

// UnmarshalJSON decodes the array [seq, topic, id, due].
func (r *insertedRow) UnmarshalJSON(array []byte) error {
	return json.Unmarshal(array, &[...]any{&r.seq, &r.topic, &r.id, &r.due})
}

// encodeMetadata encodes metadata as a JSON object. It does not escape HTML characters, so that the
// stored text stays close to the original.
func encodeMetadata(metadata map[string]string) (string, error) {
	if len(metadata) == 0 {
		return "{}", nil
	}

	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)

	if err := encoder.Encode(metadata); err != nil {
		return "", err
	}

	return string(bytes.TrimSpace(out.Bytes())), nil
}

// messageColumns holds the columns that the find, claim and list statements have in common.
type messageColumns struct {
	seq                                int64
	topic, id, tenant                  string
	key, ordering, contentType, source *string
	payload                            []byte
	metadata                           string
	occurred, due                      storage.Time
}

// dest returns the scan destinations, in the order of the columns.
func (r *messageColumns) dest() []any {
	return []any{
		&r.seq, &r.topic, &r.id, &r.tenant, &r.key, &r.ordering,
		&r.payload, &r.metadata, &r.contentType, &r.source, &r.occurred, &r.due,
	}
}

// envelope converts the row to an envelope. If the metadata cannot be decoded, which means that
// another program wrote it, envelope returns an error and the envelope with empty metadata.
func (r *messageColumns) envelope() (Envelope, error) {
	m := message.NewMessage(r.id, r.exactPayload())
	e := Envelope{
		Topic: r.topic, Message: m, Tenant: r.tenant, IdempotencyKey: emptyIfNil(r.key), OrderingKey: emptyIfNil(r.ordering),
		ContentType: emptyIfNil(r.contentType), Source: emptyIfNil(r.source), OccurredAt: r.occurred.UTC(), DueAt: r.due.UTC(),
	}

	if r.metadata == "{}" {
		return e, nil // the common case
	}

	if err := json.Unmarshal([]byte(r.metadata), &m.Metadata); err != nil {
		m.Metadata = message.Metadata{}
		return e, fmt.Errorf("outboxstore: metadata of row %d cannot be decoded: %w", r.seq, err)
	}

	if m.Metadata == nil {
		m.Metadata = message.Metadata{}
	}

	return e, nil
}

func nilIfEmpty(text string) *string {
	if text == "" {
		return nil
	}
	set := text // taking the parameter's address would allocate for an empty text too
	return &set
}

func emptyIfNil(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

func micros(t time.Time) *int64 {
	if t.IsZero() {
		return nil
	}
	us := t.UnixMicro()
	return &us
}

// storedMetadata returns the metadata to store for msg: its own, the trace context, and the
// correlation ID of the message that is being handled. It does not modify msg.
func storedMetadata(ctx context.Context, msg *message.Message) map[string]string {
	metadata := withTraceContext(ctx, msg)
	id, handling := delivery.CorrelationID(msg.Context())
	if !handling {
		id, _ = delivery.CorrelationID(ctx)
	}
	if id == "" || metadata[delivery.CorrelationKey] != "" {
		return metadata
	}

	correlated := make(map[string]string, len(metadata)+1)
	maps.Copy(correlated, metadata)

	correlated[delivery.CorrelationKey] = id
	if metadataFault(correlated) != "" { // another service's bad ID must not fail the handler
		return metadata
	}

	return correlated
}

// withTraceContext returns the metadata of msg with the producer's trace context added. It uses the span in
// the message's context, or else the span in ctx. Metadata that already contains a trace context is
// returned unchanged.
//
// The trace context is written by OpenTelemetry's global propagator, which does nothing unless the
// program sets one.
func withTraceContext(ctx context.Context, msg *message.Message) map[string]string {
	if own := msg.Context(); trace.SpanContextFromContext(own).IsValid() {
		ctx = own
	}

	if !trace.SpanContextFromContext(ctx).IsValid() {
		return msg.Metadata
	}

	propagator := otel.GetTextMapPropagator()
	for _, field := range propagator.Fields() {
		if _, own := msg.Metadata[field]; own {
			return msg.Metadata
		}
	}

	carrier := propagation.MapCarrier{}
	propagator.Inject(ctx, carrier)
	maps.Copy(carrier, msg.Metadata)
	return carrier
}
