package search

import (
	"slices"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// This file supports the case-insensitive search, which compares the folded forms of the search text and a payload.
// A "character" here is a rune together with the combining marks that follow it, such as "e" and an accent.

// maxCachedCharacters limits the entries of folder.characters.
const maxCachedCharacters = 8192

// A folder converts text to its folded form, in which texts are equal if they differ only in letter case
// or normalization (NFKC). Invalid UTF-8 is unchanged.
//
// It converts a character at a time, with its combining marks. That lets it skip the Unicode tables
// for ASCII, and map a position in the result back to the text.
type folder struct {
	buffer []byte

	// Package norm takes several times as long as reading a message, so its results are cached.
	runes      [256]*[256]foldedRune // by the two bytes of a rune below U+10000
	characters map[string]string     // by the character
}

// foldedRune caches the folded form of one rune. text is empty until [folder.lookup] has computed the entry.
type foldedRune struct {
	text            string
	startsCharacter bool // see startsCharacter
}

// fold returns the folded form of text, which is valid until the next call.
func (f *folder) fold(text []byte) []byte {
	f.buffer = f.foldInto(f.buffer, text)
	return f.buffer
}

// foldInto returns the folded form of text. It overwrites buffer, and uses its memory if that is large enough.
func (f *folder) foldInto(buffer, text []byte) []byte {
	out := slices.Grow(buffer[:0], len(text))
	var last, lastOut int // the start of the previous character, in text and in out
	for i := 0; i < len(text); {
		// ASCII needs no table.
		if c := text[i]; c < utf8.RuneSelf {
			if 'A' <= c && c <= 'Z' {
				c += 'a' - 'A'
			}

			last = i
			lastOut = len(out)
			out = append(out, c)
			i++
			continue
		}

		// A rune that starts a character is folded on its own. If a mark follows, the next iteration replaces
		// the result. utf8.RuneError is U+FFFD, so the comparison excludes both invalid UTF-8 and the runes from
		// U+10000 on, which lookup does not cover.
		if r, size := utf8.DecodeRune(text[i:]); r < utf8.RuneError {
			if entry := f.lookup(r); entry.startsCharacter {
				last = i
				lastOut = len(out)
				out = append(out, entry.text...)
				i += size
				continue
			}
		}

		// The rune may be a mark that combines with the previous character. For example, "e" has already been appended
		// to out, and an accent now follows, so that both must become "é". Remove the previous character from out, and
		// convert whole characters from its start until the rune is consumed.
		out = out[:lastOut]
		for last <= i {
			folded, size := f.foldFirstCharacter(text[last:])
			out = append(out, folded...)
			last += size
		}

		i = last
		lastOut = len(out)
	}

	return out
}

// sourceRange returns the part of text that produced the bytes from start to end of its folded form.
// It extends the part to whole characters.
//
// [Matcher.Locate] needs it to show a match in the original payload, because folding changes lengths.
func (f *folder) sourceRange(text []byte, start, end int) (from, to int) {
	// The loop advances through both forms: "to" is the offset in text, and "folded" the offset in the folded form.
	// "from" advances too until the loop passes start, so it ends at the character that contains start.
	for folded := 0; folded < end && to < len(text); {
		// ASCII has the same length in both forms.
		n := min(asciiPrefixLength(text[to:]), end-folded)
		if folded <= start {
			from = to + min(n, start-folded)
		}
		to += n
		folded += n

		// Any other character can change its length.
		if folded < end {
			character, size := f.foldFirstCharacter(text[to:])
			to += size
			folded += len(character)
		}
	}

	return from, to
}

// foldFirstCharacter returns the folded form and the size of the first character of text, which is not empty.
// It must divide text as fold does, so both rely only on [startsCharacter].
func (f *folder) foldFirstCharacter(text []byte) (folded string, size int) {
	r, size := utf8.DecodeRune(text)

	// Invalid UTF-8 stays unchanged.
	if r == utf8.RuneError {
		return string(text[:size]), size
	}

	for size < len(text) {
		next, n := utf8.DecodeRune(text[size:])
		if f.startsCharacterCached(next) {
			break
		}
		size += n
	}

	folded, found := f.characters[string(text[:size])]
	if !found {
		// A full cache is replaced with an empty one, which limits its memory without tracking the use of its entries.
		if f.characters == nil || len(f.characters) == maxCachedCharacters {
			f.characters = map[string]string{}
		}
		folded = foldString(string(text[:size]))
		f.characters[string(text[:size])] = folded
	}

	return folded, size
}

func (f *folder) startsCharacterCached(r rune) bool {
	if r < utf8.RuneError { // below U+FFFD, so lookup covers r
		return f.lookup(r).startsCharacter
	}
	return startsCharacter(r)
}

// lookup returns the properties of r, which must be below U+10000. It computes and caches them on first use.
func (f *folder) lookup(r rune) *foldedRune {
	page := &f.runes[r>>8]
	if *page == nil {
		*page = new([256]foldedRune)
	}

	entry := &(*page)[r&0xff]
	if entry.text == "" {
		*entry = foldedRune{text: foldString(string(r)), startsCharacter: startsCharacter(r)}
	}

	return entry
}

// startsCharacter reports whether r is not a mark or another part of the previous character.
func startsCharacter(r rune) bool { return norm.NFKC.PropertiesString(string(r)).BoundaryBefore() }

// foldString returns the folded form of text, without a cache. It decomposes the text first, because a
// compatibility character such as ℡ can stand for capital letters, which case folding must see.
func foldString(text string) string {
	return norm.NFKC.String(cases.Fold().String(norm.NFKD.String(text)))
}

// asciiPrefixLength returns the number of leading ASCII bytes that are whole characters. It excludes the last one
// before a non-ASCII rune, because that rune may be a combining mark that belongs to it.
func asciiPrefixLength(text []byte) int {
	for i, c := range text {
		if c >= utf8.RuneSelf {
			return max(0, i-1)
		}
	}
	return len(text)
}
