package outboxstore

import (
	"encoding/json"
	"strings"
	"time"
)

// delayMetadata returns the metadata of Watermill's delay package for a rescheduled message. With
// its old metadata, a Pub/Sub that supports delays would hold the message until the old due time.
func delayMetadata(due time.Time) map[string]string {
	now := time.Now()
	if due.Before(now) {
		due = now
	}
	return map[string]string{delayedUntil: due.UTC().Format(time.RFC3339), delayedFor: due.Sub(now).String()}
}

// redelayEncoded returns a row's metadata with its delay changed to due. It returns "" if the
// metadata has no delay or cannot be decoded.
func redelayEncoded(metadata string, due time.Time) string {
	var fields map[string]json.RawMessage // keeps escapes that the database's encoding may need
	if json.Unmarshal([]byte(metadata), &fields) != nil || fields[delayedUntil] == nil {
		return ""
	}
	for key, text := range delayMetadata(due) {
		fields[key] = json.RawMessage(`"` + strings.ReplaceAll(text, "µ", `\u00b5`) + `"`)
	}
	var out strings.Builder
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	if encoder.Encode(fields) != nil {
		return ""
	}
	return strings.TrimSpace(out.String())
}
