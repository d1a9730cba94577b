package sqlqueue

import (
	"encoding/json"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/internal/queue"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
)

// MessageColumns holds the columns that the find, claim and list statements have in common.
type MessageColumns struct {
	Seq                                              int64
	topic, id, tenant                                string
	idempotencyKey, orderingKey, contentType, source *string
	payload                                          []byte
	Metadata                                         string
	occurred, due                                    storage.Time
}

// Dest returns the scan destinations, in the order of the columns.
func (r *MessageColumns) Dest() []any {
	return []any{
		&r.Seq, &r.topic, &r.id, &r.tenant, &r.idempotencyKey, &r.orderingKey,
		&r.payload, &r.Metadata, &r.contentType, &r.source, &r.occurred, &r.due,
	}
}

// Decode converts a row of q to an envelope. If the metadata cannot be decoded, which means that
// another program wrote it, Decode returns an error and the envelope with empty metadata.
func (q *Queue) Decode(r *MessageColumns) (queue.Envelope, error) {
	m := message.NewMessage(r.id, r.exactPayload())
	e := queue.Envelope{
		Topic:          r.topic,
		Message:        m,
		Tenant:         r.tenant,
		IdempotencyKey: emptyIfNil(r.idempotencyKey),
		OrderingKey:    emptyIfNil(r.orderingKey),
		ContentType:    emptyIfNil(r.contentType),
		Source:         emptyIfNil(r.source),
		OccurredAt:     r.occurred.UTC(),
		DueAt:          r.due.UTC(),
	}

	if r.Metadata == "{}" {
		return e, nil // the common case
	}

	if err := json.Unmarshal([]byte(r.Metadata), &m.Metadata); err != nil {
		m.Metadata = message.Metadata{}
		return e, fmt.Errorf("%s: metadata of row %d cannot be decoded: %w", q.packageName(), r.Seq, err)
	}

	if m.Metadata == nil { // the JSON was null
		m.Metadata = message.Metadata{}
	}

	return e, nil
}

func emptyIfNil(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}
