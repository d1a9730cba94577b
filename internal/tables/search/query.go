// Package search selects stored messages by their payload and metadata, for the console and the
// command line tool.
//
// The comparison runs in Go instead of SQL. Its result therefore does not depend on a collation, the
// search text cannot reach the database's log, and the console can redact a payload first.
package search

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// MaxText is the maximum length of each field of a [Query], in bytes.
const MaxText = 1024

// Caveat explains why a search can have no result although the message exists.
const Caveat = "Letter case and spaces must match, so search for a single value, such as only an order's number. " +
	"Processed broker messages keep no payload or metadata. Encrypted or compressed payloads cannot be searched."

// Query selects the messages that match every field that is set.
type Query struct {
	// Payload is literal text that the payload contains.
	Payload string
	// Metadata is a whole metadata entry, as KEY=VALUE or KEY = VALUE. The key ends at the first equals sign.
	Metadata string
}

// Active reports whether a field is set.
func (q Query) Active() bool { return q != Query{} }

// Validate checks the query. The arguments name its fields in the error, which never quotes the text.
func (q Query) Validate(payloadField, metadataField string) error {
	if key, _, found := strings.Cut(q.Metadata, "="); q.Metadata != "" && (!found || key == "") {
		return fmt.Errorf("%s must have the form KEY=VALUE, such as correlation_id=42", metadataField)
	}
	return errors.Join(validateText(payloadField, q.Payload), validateText(metadataField, q.Metadata))
}

func validateText(field, text string) error {
	switch {
	case len(text) > MaxText:
		return fmt.Errorf("%s has %d bytes; use at most %d", field, len(text), MaxText)
	case !utf8.ValidString(text) || strings.Contains(text, "\x00"):
		return fmt.Errorf("%s is not text; use UTF-8 without NUL bytes", field)
	}
	return nil
}

// MatchesMetadata reports whether m has the metadata entry of the query, if any.
func (q Query) MatchesMetadata(m Message) bool {
	if q.Metadata == "" {
		return true
	}
	key, want, _ := strings.Cut(q.Metadata, "=")
	if strings.HasSuffix(key, " ") && strings.HasPrefix(want, " ") { // as the CLI prints an entry
		key, want = key[:len(key)-1], want[1:]
	}
	value, found := m.entries()[key]
	return found && value == want
}

// MatchesPayload reports whether payload contains the text of the query, if any.
//
// JSON encoders spell the same value differently, and the console indents it. A JSON payload therefore
// also matches with its escapes decoded, and with or without a space after the colons.
func (q Query) MatchesPayload(payload []byte) bool {
	text := []byte(q.Payload)
	if bytes.Contains(payload, text) {
		return true
	}
	if !bytes.ContainsRune(payload, '\\') && !bytes.ContainsAny(text, ":,[]{}") { // no other spelling can match
		return false
	}
	var compact bytes.Buffer
	if json.Compact(&compact, bytes.TrimPrefix(payload, []byte("\ufeff"))) != nil {
		return false
	}
	for _, s := range []spelling{{}, {spaced: true}, {decoded: true}, {spaced: true, decoded: true}} {
		if bytes.Contains(s.of(compact.Bytes()), text) {
			return true
		}
	}
	return false
}

// spelling is a way to write a JSON value.
type spelling struct {
	spaced  bool // a space follows the colon of each key
	decoded bool // strings have no escapes
}

// of rewrites valid, compact JSON.
func (s spelling) of(compact []byte) []byte {
	out := make([]byte, 0, len(compact)+len(compact)/4)
	for len(compact) > 0 {
		token := compact[:1]
		if token[0] == '"' {
			token = firstString(compact)
		}
		compact = compact[len(token):]
		switch {
		case s.spaced && token[0] == ':':
			out = append(out, ": "...)
		case s.decoded && bytes.ContainsRune(token, '\\'):
			var value string
			_ = json.Unmarshal(token, &value) // cannot fail: the token is a valid string
			out = append(out, `"`+value+`"`...)
		default:
			out = append(out, token...)
		}
	}
	return out
}

// firstString returns the JSON string at the start of data, with its quotes.
func firstString(data []byte) []byte {
	end := 1
	for ; data[end] != '"'; end++ {
		if data[end] == '\\' {
			end++
		}
	}
	return data[:end+1]
}
