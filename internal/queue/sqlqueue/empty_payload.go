package sqlqueue

import "strings"

// Kafka treats a nil payload as a deletion and an empty payload as a value. The payload column cannot be
// NULL, so an outbox row without payload bytes has one of these suffixes after its JSON metadata. They are
// whitespace, which earlier releases ignore. Without a suffix, the database driver chooses nil or empty.
const (
	nilPayloadSuffix   = "\t"
	emptyPayloadSuffix = " "
)

// PayloadSuffix returns the text to append to the JSON metadata of a row with this payload.
func PayloadSuffix(payload []byte) string {
	switch {
	case payload == nil:
		return nilPayloadSuffix
	case len(payload) == 0:
		return emptyPayloadSuffix
	}
	return ""
}

// CutPayloadSuffix splits a row's metadata into its JSON object and its suffix, which may be empty.
func CutPayloadSuffix(metadata string) (object, suffix string) {
	object = strings.TrimRight(metadata, nilPayloadSuffix+emptyPayloadSuffix)
	return object, metadata[len(object):]
}

// exactPayload returns the row's payload, which is nil or empty as it was when it was appended.
func (r *MessageColumns) exactPayload() []byte {
	if len(r.payload) > 0 {
		return r.payload
	}

	_, suffix := CutPayloadSuffix(r.Metadata)
	switch suffix {
	case nilPayloadSuffix:
		return nil
	case emptyPayloadSuffix:
		return []byte{}
	default:
		return r.payload
	}
}
