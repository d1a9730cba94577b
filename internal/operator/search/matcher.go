package search

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file compares one message with a query. The "folded" form of a text has no differences of letter case or
// Unicode normalization. A "spelling" of a JSON payload is the same value with other white space or escapes.

// A Matcher compares messages with a valid [Query]. It is not safe for concurrent use.
type Matcher struct {
	query   Query
	folder  folder // for the query and for metadata
	payload preparedPayload

	text, core             needle // of Query.Payload; see commonCore
	key, value             string // of Query.Metadata
	foldedKey, foldedValue []byte
}

// Matcher returns a matcher for the query.
func (q Query) Matcher() *Matcher {
	m := &Matcher{query: q}
	m.text = needle{exact: []byte(q.trimIfIgnoringCase(q.Payload)), ignoresCase: q.IgnoreCase}
	m.key, m.value, _ = strings.Cut(q.Metadata, "=")

	// The CLI prints an entry as KEY = VALUE, so that form is accepted too.
	if strings.HasSuffix(m.key, " ") && strings.HasPrefix(m.value, " ") {
		m.key = m.key[:len(m.key)-1]
		m.value = m.value[1:]
	}

	// The results are cloned, because trimAndFold reuses its buffer.
	if q.IgnoreCase {
		m.text.folded = bytes.Clone(m.trimAndFold(q.Payload))
		m.foldedKey = bytes.Clone(m.trimAndFold(m.key))
		m.foldedValue = bytes.Clone(m.trimAndFold(m.value))
	}

	m.core = commonCore(m.text)
	return m
}

// trimAndFold returns the folded form of text without its outer spaces. It is valid until the next call.
func (m *Matcher) trimAndFold(text string) []byte {
	return m.folder.fold([]byte(m.query.trimIfIgnoringCase(text)))
}

// MatchesMetadata reports whether msg has the metadata entry of the query, if any.
func (m *Matcher) MatchesMetadata(msg Message) bool {
	return m.query.Metadata == "" || m.Entry(msg) != ""
}

// Entry returns the metadata entry of msg that matches, as KEY=VALUE, or "" if there is none.
func (m *Matcher) Entry(msg Message) string {
	if m.query.Metadata == "" {
		return ""
	}
	return m.entryIn(msg.visibleMetadata())
}

// entryIn is like Entry, for parsed metadata. The query must have an entry.
func (m *Matcher) entryIn(entries map[string]string) (entry string) {
	if value, found := entries[m.key]; found && value == m.value {
		return m.key + "=" + value
	}

	if m.query.IgnoreCase {
		for key, value := range entries {
			if bytes.Equal(m.trimAndFold(key), m.foldedKey) && bytes.Equal(m.trimAndFold(value), m.foldedValue) {
				entry = max(entry, key+"="+value) // the result must not depend on the map's order
			}
		}
	}

	return entry
}

// MatchesPayload reports whether payload contains the text of the query, if any.
//
// JSON encoders spell the same value differently, and the console indents it. A JSON payload therefore
// also matches with its escapes decoded, and with or without a space after the colons.
func (m *Matcher) MatchesPayload(payload []byte) bool {
	m.payload.reset(payload)
	return m.matchingSpelling(&m.payload) != nil
}

// matchingSpelling returns the first spelling of p that contains the query's text, or nil.
func (m *Matcher) matchingSpelling(p *preparedPayload) *payloadForm {
	if !p.containsCore(m.core) {
		return nil
	}
	return p.find(m.text)
}

// Match is an occurrence of the search text in a payload. Its slices share the payload's memory, unless only another
// spelling of the payload matches.
type Match struct {
	Before, Text, After []byte // the payload, in the spelling that matches
	WholeWord           bool   // the occurrence is not part of a longer word or number
}

// Locate returns the first occurrence of the text as a whole word, or else its first occurrence.
// The result is zero if the payload does not match, or if the query has no text for it.
func (m *Matcher) Locate(payload []byte) Match {
	m.payload.reset(payload)
	return m.locateIn(&m.payload)
}

// locateIn is like Locate, for a prepared payload.
func (m *Matcher) locateIn(p *preparedPayload) Match {
	form := m.matchingSpelling(p)
	if form == nil || len(m.text.exact) == 0 {
		return Match{}
	}

	content := form.text
	start, whole := findOccurrence(content, m.text.exact)
	end := start + len(m.text.exact)

	// A match in the folded form takes precedence. Its offsets must be mapped back to content.
	if m.query.IgnoreCase {
		at, wholeFolded := findOccurrence(p.folded(form), m.text.folded)
		if at >= 0 {
			start, end = p.folder.sourceRange(content, at, at+len(m.text.folded))
			whole = wholeFolded
		}
	}

	return Match{Before: content[:start], Text: content[start:end], After: content[end:], WholeWord: whole}
}

// findOccurrence returns the offset of the first occurrence of text that is a whole word, or else of its first
// occurrence, or -1 if there is none.
func findOccurrence(content, text []byte) (offset int, wholeWord bool) {
	for end := 0; ; {
		i := bytes.Index(content[end:], text)
		if i < 0 { // no occurrence is a whole word
			return bytes.Index(content, text), false
		}

		start := end + i
		end = start + len(text)
		if !splitsWord(content, start) && !splitsWord(content, end) {
			return start, true
		}
	}
}

// splitsWord reports whether there is a letter or digit on both sides of an offset.
func splitsWord(content []byte, offset int) bool {
	before, _ := utf8.DecodeLastRune(content[:offset])
	after, _ := utf8.DecodeRune(content[offset:])
	return unicode.In(before, unicode.Letter, unicode.Digit) && unicode.In(after, unicode.Letter, unicode.Digit)
}
