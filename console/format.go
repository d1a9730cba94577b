package console

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"
)

// Senders control the content of messages, so each function that formats it limits its output.
const (
	// maxFieldBytes limits a displayed name, ID or error. Only other programs store longer ones.
	maxFieldBytes = 8 << 10
	// maxFormattedBytes limits indented JSON and the result of Config.Payload.
	maxFormattedBytes = 4 * maxShownBytes
)

// truncate returns at most limit bytes of text, followed by the number of omitted bytes.
func truncate(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	head := trimPartialRune([]byte(text[:limit]))
	return fmt.Sprintf("%s\n… and %d more bytes", head, len(text)-len(head))
}

// indentLimit returns the size to which indentation may expand a payload of the given size. The limit is proportional
// to that size, so that a small but deeply nested payload cannot produce a huge page.
func indentLimit(size int) int {
	const base, factor = 4 << 10, 8
	return min(base+factor*size, maxFormattedBytes)
}

// lenientJSON accepts what [json.Valid] accepts, and keeps strings as the sender wrote them.
var lenientJSON = jsonv2.JoinOptions(
	jsontext.AllowDuplicateNames(true),
	jsontext.AllowInvalidUTF8(true),
	jsontext.PreserveRawStrings(true),
)

// indentJSON formats JSON like [json.Indent], whose output is unlimited and grows with the square of the
// nesting depth. It returns false if payload is invalid, or as soon as the output exceeds limit.
func indentJSON(payload []byte, limit int) (string, bool) {
	if !json.Valid(payload) { // the decoder also accepts a sequence of values
		return "", false
	}

	var out strings.Builder
	decoder := jsontext.NewDecoder(bytes.NewReader(payload), lenientJSON)
	encoder := jsontext.NewEncoder(&out, lenientJSON, jsontext.WithIndent("  "))

	// The encoder ends the value with a newline, which does not count.
	for encoder.OutputOffset() <= int64(limit)+1 {
		token, err := decoder.ReadToken()
		if err != nil { // the end of the valid payload
			return strings.TrimSuffix(out.String(), "\n"), true
		}
		if err := encoder.WriteToken(token); err != nil {
			return "", false
		}
	}

	return "", false
}

// metadataView is the part of a message's metadata that the console displays.
type metadataView struct {
	Entries map[string]string
	Omitted int // number of other entries
}

// limitMetadata selects entries in key order, and omits those that would exceed maxShownBytes in total.
func limitMetadata(all map[string]string) metadataView {
	// The HTML around each entry counts too, so that very many tiny entries cannot produce a huge page.
	const markup = len("<dt></dt><dd></dd>")
	shown := map[string]string{}
	left := maxShownBytes
	for _, key := range slices.Sorted(maps.Keys(all)) {
		if size := markup + len(key) + len(all[key]); size <= left {
			shown[key] = all[key]
			left -= size
		}
	}

	return metadataView{Entries: shown, Omitted: len(all) - len(shown)}
}

// trimPartialRune removes an incomplete UTF-8 sequence from the end of truncated text.
func trimPartialRune(text []byte) []byte {
	// An incomplete sequence has at most 3 bytes, each of which decodes as an error of size 1. Removing more than 3
	// could turn binary data into valid text, and callers would no longer recognize it as binary.
	for range utf8.UTFMax - 1 {
		if r, size := utf8.DecodeLastRune(text); r != utf8.RuneError || size != 1 {
			break
		}
		text = text[:len(text)-1]
	}
	return text
}
