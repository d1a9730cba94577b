package search

import (
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// maxCached limits the number of characters whose folded form a folder stores.
const maxCached = 8192

// A folder converts text to its folded form, in which texts are equal if they differ only in letter case
// or normalization (NFKC). Invalid UTF-8 is unchanged.
//
// It converts a character at a time, with its combining marks. That lets it skip the Unicode tables
// for ASCII, and map a position in the result back to the text.
type folder struct {
	cached map[string]string
	buffer []byte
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
	if r, n := utf8.DecodeRune(text); r == utf8.RuneError {
		return string(text[:n]), n
	}
	size = norm.NFKC.NextBoundary(text, true)
	folded, found := f.cached[string(text[:size])]
	if !found {
		if f.cached == nil || len(f.cached) == maxCached {
			f.cached = map[string]string{}
		}
		folded = string(norm.NFKC.Bytes(cases.Fold().Bytes(norm.NFKD.Bytes(text[:size]))))
		f.cached[string(text[:size])] = folded
	}
	return folded, size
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
