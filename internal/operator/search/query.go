// Package search selects stored messages by their payload and metadata, for the console and the
// command line tool.
//
// The comparison runs in Go instead of SQL. Its result therefore does not depend on a collation, the
// search text cannot reach the database's log, and the console can redact a payload first.
package search

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxText is the maximum length of each field of a [Query], in bytes.
const MaxText = 1024

// Query selects the messages that match every field that is set.
type Query struct {
	// Payload is literal text that the payload contains.
	Payload string
	// Metadata is a whole metadata entry, as KEY=VALUE or KEY = VALUE. The key ends at the first equals sign.
	Metadata string
	// IgnoreCase makes both fields ignore letter case, outer spaces and Unicode normalization.
	// It only adds matches.
	IgnoreCase bool
}

// Active reports whether the query has text to search for.
func (q Query) Active() bool { return q.Payload != "" || q.Metadata != "" }

// Kind returns "exact" or "case-insensitive".
func (q Query) Kind() string {
	if q.IgnoreCase {
		return "case-insensitive"
	}
	return "exact"
}

// Caveat explains why a search can have no result although the message exists.
func (q Query) Caveat() string {
	rule := "Letter case and spaces must match"
	if q.IgnoreCase {
		rule = "Punctuation and spaces within the text must match"
	}
	return rule + ", so search for a single value, such as only an order's number. " +
		"Processed broker messages keep no payload or metadata. Encrypted or compressed payloads cannot be searched."
}

// Validate checks the query. The arguments name its fields in the error, which never quotes the text.
func (q Query) Validate(payloadField, metadataField string) error {
	if q.Metadata != "" {
		key, _, found := strings.Cut(q.Metadata, "=")
		if !found || q.trimIfIgnoringCase(key) == "" {
			return fmt.Errorf("%s must have the form KEY=VALUE, such as correlation_id=42", metadataField)
		}
	}

	if q.Payload != "" && q.trimIfIgnoringCase(q.Payload) == "" { // every message would match
		return fmt.Errorf(
			"%s has only spaces, which a case-insensitive search ignores; enter some text, or leave it out", payloadField)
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

// trimIfIgnoringCase removes the outer spaces of text if [Query.IgnoreCase] is set, which selects the lenient
// comparison. Otherwise the search is exact, so spaces are part of the text.
func (q Query) trimIfIgnoringCase(text string) string {
	if q.IgnoreCase {
		return strings.TrimFunc(text, IsSpace)
	}
	return text
}

// IsSpace reports whether r is white space. It includes the zero-width spaces that pasted text can have.
func IsSpace(r rune) bool { return unicode.IsSpace(r) || r == '\u200b' || r == '\ufeff' }
