package console

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

// This file builds the excerpt that a list shows for each result of a search: the matching text, with a little of
// the payload on each side.

// matchContext is the most characters that an excerpt shows on each side of a match.
const matchContext = 40

// matchExcerpt shows why a search has found a message. It does not retain the payload.
type matchExcerpt struct {
	Before, Text, After string // the match in the payload, if any, and its surroundings
	Entry               string // the matching metadata entry, if any

	wholeWord bool // the match is not part of a longer word or number; see sortWholeWordsFirst
}

// newMatchExcerpt copies the displayed part of a match in a payload. entry is the matching metadata entry, if any.
func newMatchExcerpt(found search.Match, entry string) *matchExcerpt {
	// Take previewBytes on each side, which is more than the excerpt shows, because collapsing the indentation
	// shortens the text.
	before := found.Before[max(0, len(found.Before)-previewBytes):]
	after := found.After[:min(len(found.After), previewBytes)]
	cutBefore := len(before) < len(found.Before)
	cutAfter := len(after) < len(found.After)

	// A cut at a byte offset can split a UTF-8 character, so remove the fragment. TrimLeft reads each invalid byte as
	// RuneError.
	if cutBefore {
		before = bytes.TrimLeft(before, string(utf8.RuneError))
	}
	if cutAfter {
		after = trimPartialRune(after)
	}

	const alreadyCut = false // the match and the entry are passed whole
	m := &matchExcerpt{
		Text:      leadingText(found.Text, previewLength, alreadyCut),
		After:     leadingText(after, matchContext, cutAfter),
		Entry:     leadingText([]byte(entry), previewLength, alreadyCut),
		wholeWord: found.WholeWord,
	}

	// Show the characters that directly precede the match. A byte order mark at the start of the payload is
	// omitted.
	line := collapseSpace(bytes.TrimPrefix(before, []byte("\ufeff")))
	m.Before = string(line[max(0, len(line)-matchContext):])
	if cutBefore || len(line) > matchContext {
		m.Before = "…" + m.Before
	}

	return m
}

// leadingText returns at most limit characters of text, with its white space collapsed. It appends "…" if it has
// omitted any, or if cut says that the caller has already shortened text.
func leadingText(text []byte, limit int, cut bool) string {
	line := collapseSpace(text)
	if cut || len(line) > limit {
		return string(line[:min(len(line), limit)]) + "…"
	}
	return string(line)
}

// collapseSpace replaces each run of white space with a single space. Unlike [strings.Fields], it keeps
// the outer spaces, which separate a match from its surroundings.
func collapseSpace(text []byte) []rune {
	line := []rune(strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) {
			return ' '
		}
		return r
	}, string(text)))
	return slices.CompactFunc(line, func(a, b rune) bool { return a == ' ' && b == ' ' })
}

// sortWholeWordsFirst sorts rows in place, so that whole-word matches come first: a search for 526 lists order 526
// before order 4526. The rows otherwise retain their sequence. It reports whether any row has moved, so that the page
// can say so.
func sortWholeWordsFirst(rows []row) bool {
	if slices.IsSortedFunc(rows, compareWholeWords) {
		return false
	}

	slices.SortStableFunc(rows, compareWholeWords)
	return true
}

// compareWholeWords orders a row with a whole-word match before one without.
func compareWholeWords(a, b row) int {
	rank := func(r row) int {
		if r.Match != nil && r.Match.wholeWord {
			return 0
		}
		return 1
	}

	return cmp.Compare(rank(a), rank(b))
}
