package outboxstore

import (
	"context"
	"strings"
)

// Kafka treats a nil payload as a deletion and an empty payload as a value. The payload column cannot be
// NULL, so an outbox row without payload bytes has one of these suffixes after its JSON metadata. They are
// whitespace, which earlier releases ignore. Without a suffix, the database driver chooses nil or empty.
const (
	nilPayloadSuffix   = "\t"
	emptyPayloadSuffix = " "
)

func payloadSuffix(payload []byte) string {
	switch {
	case payload == nil:
		return nilPayloadSuffix
	case len(payload) == 0:
		return emptyPayloadSuffix
	}
	return ""
}

func cutPayloadSuffix(metadata string) (object, suffix string) {
	object = strings.TrimRight(metadata, nilPayloadSuffix+emptyPayloadSuffix)
	return object, metadata[len(object):]
}

// exactPayload returns the row's payload, which is nil or empty as it was when it was appended.
func (r *record) exactPayload() []byte {
	if len(r.payload) == 0 {
		switch _, suffix := cutPayloadSuffix(r.metadata); suffix {
		case nilPayloadSuffix:
			return nil
		case emptyPayloadSuffix:
			return []byte{}
		}
	}
	return r.payload
}

// suffixedMetadata returns the metadata that the locked dead row seq must have after edit m, or "" if the
// row needs no suffix.
func (s *Store) suffixedMetadata(ctx context.Context, seq int64, m Edit) (string, error) {
	if len(m.Payload) > 0 {
		return "", nil
	}
	var r record
	err := s.runner().Each(ctx, "list", Filter{State: Dead, After: seq - 1, Limit: 1}.listArgs(false), func(scan scanFunc) error {
		var skip any
		return scan(append(r.dest(), &skip, &skip, &skip, &skip, &skip, &skip, &skip)...)
	})
	object, suffix := cutPayloadSuffix(r.metadata)
	if m.Payload != nil {
		suffix = emptyPayloadSuffix
	}
	if err != nil || r.seq != seq || suffix == "" {
		return "", err
	}
	if m.Metadata != nil {
		object, err = encodeMetadata(m.Metadata)
	}
	return object + suffix, err
}
