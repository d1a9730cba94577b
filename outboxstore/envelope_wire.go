package outboxstore

import (
	"bytes"
	"encoding/json"
	"time"
)

// This file converts between envelopes and the arguments and result columns of SQL statements.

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
	Digest   int64   `json:"digest,omitempty"` // only in an inbox queue

	// Start, which counts from 1, and Size locate the payload in the result of joinPayloads.
	Start int `json:"start"`
	Size  int `json:"size"`

	payload []byte // see joinPayloads and encodeHexList
}

// wireDedupKeys is the JSON form of the keys used to look up an envelope's row.
type wireDedupKeys struct {
	N      int     `json:"n"`
	Topic  string  `json:"topic"`
	ID     string  `json:"id"`
	Tenant string  `json:"tenant"`
	Key    *string `json:"key"`
}

// encodeRow converts e to a row to insert. metadata is the already encoded JSON. The caller sets the fields that
// depend on the other rows of the statement: N, Place, Seq, Start and Size.
func encodeRow(e *Envelope, metadata string) wireRow {
	return wireRow{
		Topic:    e.Topic,
		ID:       e.Message.UUID,
		Tenant:   e.Tenant,
		Key:      nilIfEmpty(e.IdempotencyKey),
		Ordering: nilIfEmpty(e.OrderingKey),
		payload:  e.Message.Payload,
		Metadata: metadata,
		Type:     nilIfEmpty(e.ContentType),
		Source:   nilIfEmpty(e.Source),
		Occurred: nullableMicros(e.OccurredAt),
		Due:      nullableMicros(e.effectiveDueAt()),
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

// nilIfEmpty converts an optional text to a statement's argument, in which an unset value is NULL.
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

// nullableMicros returns t in microseconds since the Unix epoch, as the statements take times, or nil (NULL) for the
// zero time.
func nullableMicros(t time.Time) *int64 {
	if t.IsZero() {
		return nil
	}
	us := t.UnixMicro()
	return &us
}
