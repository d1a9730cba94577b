package rowformat

import (
	"maps"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// A message's metadata can hold any bytes, but its column holds only text. This file converts it to that
// text form, which is also what operators see and edit.

// maxMetadataValueLength limits the text form of a metadata value, in bytes.
const maxMetadataValueLength = 64 << 10

// TextMetadata returns a copy of metadata that a text column can store. Invalid UTF-8 and NUL bytes become "?", and
// long keys and values are truncated.
func TextMetadata(metadata map[string]string) map[string]string {
	text := make(map[string]string, len(metadata))

	// Two keys can become equal when they are sanitized or truncated. Sorting ensures that the same
	// one always wins.
	for _, key := range slices.Sorted(maps.Keys(metadata)) {
		text[fitText(key, inbox.MaxID)] = fitText(metadata[key], maxMetadataValueLength)
	}
	return text
}

// WithBytes keeps an edit from corrupting binary or long metadata. An operator edits the sanitized
// text that [TextMetadata] returns for original. WithBytes returns a copy of edited in which each
// entry that the operator did not change has its exact bytes from original again.
func WithBytes(edited, original map[string]string) map[string]string {
	metadata := maps.Clone(edited)
	for key, value := range original {
		textKey := fitText(key, inbox.MaxID)
		if given, ok := edited[textKey]; ok && given == fitText(value, maxMetadataValueLength) {
			// The entry is unchanged. Its exact key can differ from its text key, so remove the latter first.
			delete(metadata, textKey)
			metadata[key] = value
		}
	}

	return metadata
}

// fitText converts text to valid UTF-8 without NUL bytes and truncates it to at most limit bytes.
func fitText(text string, limit int) string {
	// inbox.Clean appends an ellipsis to a truncated text. Make room for it only if the text is too long, so that a
	// text of exactly limit bytes stays whole.
	if len(text) > limit {
		limit -= len("…")
	}
	return inbox.Clean(text, limit)
}
