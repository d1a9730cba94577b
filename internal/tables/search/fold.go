package search

import (
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// maxCached limits folder.combined.
const maxCached = 8192

// A folder converts text to its folded form, in which texts are equal if they differ only in letter case
// or normalization (NFKC). Invalid UTF-8 is unchanged.
//
// It converts a character at a time, with its combining marks. That lets it skip the Unicode tables
// for ASCII, and map a position in the result back to the text.
type folder struct {
	buffer []byte

	// Package norm takes several times as long as reading a message, so its results are cached.
	runes    [256]*[256]foldedRune // by the two bytes of a rune below U+10000
	combined map[string]string     // other characters
}

type foldedRune struct {
	text   string
	starts bool // the rune never combines with the previous one
}

// fold returns the folded form of text, which is valid until the next call.
func (f *folder) fold(text []byte) []byte {
	out := f.buffer[:0]
	for len(text) > 0 {
		n := plainLength(text)
		out = append(out, text[:n]...)
		lower(out[len(out)-n:])
		if text = text[n:]; len(text) > 0 {
			folded, size := f.character(text)
			out, text = append(out, folded...), text[size:]
		}
	}
	f.buffer = out
	return out
}

// source returns the part of text that produced the bytes from start to end of its folded form.
// It extends the part to whole characters.
func (f *folder) source(text []byte, start, end int) (from, to int) {
	for folded := 0; folded < end; {
		n := min(plainLength(text[to:]), end-folded)
		if folded <= start {
			from = to + min(n, start-folded)
		}
		if to, folded = to+n, folded+n; folded < end {
			character, size := f.character(text[to:])
			to, folded = to+size, folded+len(character)
		}
	}
	return from, to
}

// character returns the folded form and the size of the first character of text.
func (f *folder) character(text []byte) (folded string, size int) {
	r, size := utf8.DecodeRune(text)
	if r == utf8.RuneError {
		return string(text[:size]), size
	}
	if next, _ := utf8.DecodeRune(text[size:]); max(r, next) <= 0xffff && f.lookup(next).starts {
		return f.lookup(r).text, size
	}
	size = norm.NFKC.NextBoundary(text, true)
	folded, found := f.combined[string(text[:size])]
	if !found {
		if f.combined == nil || len(f.combined) == maxCached {
			f.combined = map[string]string{}
		}
		folded = foldString(string(text[:size]))
		f.combined[string(text[:size])] = folded
	}
	return folded, size
}

func (f *folder) lookup(r rune) *foldedRune {
	page := &f.runes[r>>8]
	if *page == nil {
		*page = new([256]foldedRune)
	}
	entry := &(*page)[r&0xff]
	if entry.text == "" {
		*entry = foldedRune{foldString(string(r)), norm.NFKC.PropertiesString(string(r)).BoundaryBefore()}
	}
	return entry
}

func foldString(text string) string {
	return norm.NFKC.String(cases.Fold().String(norm.NFKD.String(text)))
}

// plainLength returns the number of leading ASCII bytes that no combining mark can follow.
func plainLength(text []byte) int {
	for i, c := range text {
		if c >= utf8.RuneSelf {
			return max(0, i-1)
		}
	}
	return len(text)
}

func lower(ascii []byte) {
	for i, c := range ascii {
		if 'A' <= c && c <= 'Z' {
			ascii[i] = c + 'a' - 'A'
		}
	}
}
