// Package fingerprint groups error messages that differ only in numbers, IDs and e-mail addresses.
// Status codes are not ignored.
package fingerprint

import (
	"bytes"
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// maxText is the maximum length of a fingerprint. A longer text is reduced to its first and
	// last bytes, because either end can distinguish it from other errors.
	maxText    = 300
	firstBytes = 180
	lastBytes  = 90
	// maxCut is how many leading bytes are fingerprinted if an error text was truncated for
	// storage. The end is ignored because the same error is cut at a different word when a number
	// in it is longer.
	maxCut = 1024
	// minID is the minimum length of a hexadecimal ID.
	minID = 8
	// usualCodes is how many three-digit numbers an error can have without an extra allocation.
	usualCodes = 8
	// Empty is the fingerprint of an empty message.
	Empty = "(no text)"
	// placeholder replaces a number or an ID.
	placeholder = '#'
	// otherValue replaces a number or an ID in the position of a status code, and addressPlaceholder replaces
	// an e-mail address. Both contain ##, which [withoutValues] never writes; see [Matches].
	otherValue         = "##"
	addressPlaceholder = "##@##"
	// blank (two spaces) replaces any white space other than a single space, such as a tab or a
	// line break, so that users can type a fingerprint as a search filter.
	blank = "  "
	// ellipsis marks a truncation.
	ellipsis = "…"
)

// Text returns the fingerprint of an error message: its first line, with # in place of each number
// and ID, and ##@## in place of each e-mail address. Status codes are kept. See [firstLine] for the
// cases in which later lines are included. The result contains only printable characters.
func Text(message string) string {
	message = firstLine(strings.TrimSpace(message))
	all := versions(message)
	return shorten(message, all[len(all)-1])
}

// versions returns the unshortened fingerprints of a line in all releases, oldest first:
//
//  1. The first replaces status codes and keeps e-mail addresses.
//  2. The second keeps status codes and replaces e-mail addresses.
//  3. The third also keeps the status code in "404 NOT_FOUND".
func versions(line string) [3][]byte {
	first, codes := withoutValues(line, make([]codeCandidate, 0, usualCodes))

	second := withStatuses(first, codes, slotAt)
	second = withoutAddresses(second, codes)

	third := withStatuses(second, codes, slotBeforeConstant)

	return [...][]byte{first, second, third}
}

// Matches reports whether the filter group selects an error message. group is a result of [Text],
// or a fingerprint from an earlier release; see [versions].
//
// Fingerprints of different versions are equal only if they select the same messages. Three rules
// ensure that, and any change to the fingerprint must keep them:
//
//   - A released version never changes. A change adds a version, which edits the previous one.
//   - Whether a version changes the previous fingerprint depends only on that fingerprint, and not on
//     the values that it hides. "got 17" thus becomes "got ##", because "got #" also selects "got 503".
//   - Every change adds digits or ## in a position where no earlier version can have them.
func Matches(group, message string) bool {
	message = firstLine(strings.TrimSpace(message))
	all := versions(message)

	for i, text := range all {
		sameAsPrevious := i > 0 && bytes.Equal(text, all[i-1])
		if !sameAsPrevious && group == shorten(message, text) {
			return true
		}
	}

	return false
}

// shorten limits the length of pattern, the fingerprint of message.
func shorten(message string, pattern []byte) string {
	if message == "" {
		return Empty
	}

	text := string(pattern)
	truncatedForStorage := strings.HasSuffix(message, ellipsis) && len(message) > maxCut
	if truncatedForStorage && len(text) > maxCut {
		text = text[:maxCut]
	}
	if len(text) <= maxText {
		return text
	}

	// The checksum distinguishes texts that differ only in the middle.
	sum := fnv.New32a()
	_, _ = sum.Write([]byte(text))

	head := trimCutText(text[:firstBytes])
	tail := trimCutText(text[len(text)-lastBytes:])
	return fmt.Sprintf("%s%s%08x%s%s", head, ellipsis, sum.Sum32(), ellipsis, tail)
}

// trimCutText removes invalid UTF-8 and surrounding space from a string that was cut at an arbitrary byte.
func trimCutText(text string) string { return strings.TrimSpace(strings.ToValidUTF8(text, "")) }

// Literal returns the longest part of a fingerprint that has no placeholder. Errors with that
// fingerprint contain it verbatim, so it can be used in a database search.
func Literal(text string) string {
	if text == Empty {
		return ""
	}

	// Each of these stands for something else in the error: a value, omitted text, an unprintable
	// character, or white space.
	isSubstitute := func(r rune) bool {
		return r == placeholder || r == '…' || r == utf8.RuneError
	}
	text = strings.ReplaceAll(text, blank, ellipsis)

	longest := ""
	for part := range strings.FieldsFuncSeq(text, isSubstitute) {
		if len(part) > len(longest) && !isID(part) { // skip the checksum, which is not part of the error
			longest = part
		}
	}

	return longest
}

// firstLine returns the first line of text. It also includes the next line after a line that ends
// in a colon, and any directly following list items that start with "* ".
func firstLine(text string) string {
	end := 0
	afterHeading := true
	for line := range strings.Lines(text) {
		trimmed := strings.TrimSpace(line)
		if trimmed != "" && !afterHeading && !strings.HasPrefix(trimmed, "* ") {
			break
		}

		end += len(line)
		if trimmed != "" {
			afterHeading = strings.HasSuffix(trimmed, ":")
		}
	}

	return strings.TrimSpace(text[:end])
}

// withoutValues replaces each number and ID with #. It appends the unsigned three-digit numbers
// among them to codes. The text that it returns must not change between releases; see [Matches].
func withoutValues(text string, codes []codeCandidate) ([]byte, []codeCandidate) {
	out := make([]byte, 0, len(text))

	// signed is true if the previous token added nothing to out, as the sign of a number does.
	signed := false
	for len(text) > 0 {
		before := len(out)
		var n int
		out, n = appendToken(out, text)

		last := len(codes) - 1
		continuesLastCode := last >= 0 && codes[last].offset == len(out)-1 // as in 503.50
		hasThreeDigits := n == 3 && isDigit(text[0]) && isDigit(text[1]) && isDigit(text[2])
		switch {
		case continuesLastCode:
			codes = codes[:last]
		case hasThreeDigits && len(out) > before && !signed:
			value, _ := strconv.Atoi(text[:n])
			codes = append(codes, codeCandidate{offset: before, value: value})
		}

		signed = len(out) == before
		text = text[n:]
	}

	return out, codes
}

// appendToken appends the fingerprint of the first word, value, character or run of white space in
// text to out. n is the number of bytes of text that it has consumed.
func appendToken(out []byte, text string) (_ []byte, n int) {
	c := text[0]
	switch {
	case isDigit(c) || isLetter(c):
		word := wordLength(text)
		if value := valueLength(text, word); value > 0 {
			return appendPlaceholder(out), value
		}
		return appendWord(out, text[:word]), word

	case c == placeholder:
		return appendPlaceholder(out), 1

	case startsWithSign(out, text):
		return out, 1 // the sign is dropped

	case isVisible(c), c == ' ' && len(text) > 1 && isVisible(text[1]):
		return append(out, c), 1
	}

	spaces := len(text) - len(strings.TrimLeftFunc(text, unicode.IsSpace))
	if spaces == 1 && c == ' ' {
		return append(out, c), 1
	}
	if spaces > 0 {
		return append(out, blank...), spaces
	}

	r, size := utf8.DecodeRuneInString(text)
	if !unicode.IsPrint(r) {
		r = utf8.RuneError
	}
	return utf8.AppendRune(out, r), size
}

// startsWithSign reports whether text starts with the sign of a number, as opposed to the hyphen in
// "order-17". out is the fingerprint of the preceding text.
func startsWithSign(out []byte, text string) bool {
	precedesDigit := (text[0] == '-' || text[0] == '+') && len(text) > 1 && isDigit(text[1])
	if !precedesDigit {
		return false
	}

	return len(out) == 0 || strings.IndexByte(" =(:[", out[len(out)-1]) >= 0
}

// appendPlaceholder appends the placeholder # to out, unless out already ends in # or in # and a
// separator. A value such as 1,000.50, 10:04:05 or 127.0.0.1:5432 thus becomes a single #.
func appendPlaceholder(out []byte) []byte {
	n := len(out)
	if n > 0 && out[n-1] == placeholder {
		return out
	}
	if n > 1 && out[n-2] == placeholder && strings.IndexByte(".,:-", out[n-1]) >= 0 {
		return out[:n-1]
	}
	return append(out, placeholder)
}

// wordLength returns the number of leading letters and digits.
func wordLength(text string) int {
	for i := range len(text) {
		if c := text[i]; !isDigit(c) && !isLetter(c) {
			return i
		}
	}
	return len(text)
}

// valueLength returns the length of the UUID, hexadecimal ID or number, duration, or number with an
// exponent at the start of text, or 0 if there is none. word is the length of the first word.
func valueLength(text string, word int) int {
	const uuid = 36
	first := text[:word]
	rest := text[word:]

	startsWithUUID := word == minID && len(text) >= uuid && isUUID(text[:uuid]) && wordLength(text[uuid:]) == 0
	if startsWithUUID {
		return uuid
	}

	hasHexPrefix := word > 2 && first[0] == '0' && first[1]|lowercaseBit == 'x'
	if isID(first) || (hasHexPrefix && isHexadecimal(first[2:])) {
		return word
	}

	if !isDigit(first[0]) {
		return 0
	}

	switch unit := strings.TrimLeft(first, "0123456789"); unit {
	case "ns", "us", "ms", "s", "m", "h":
		return word
	case "":
		// Microseconds, with the micro sign or the Greek letter mu. Neither is part of an ASCII word.
		if strings.HasPrefix(rest, "µs") || strings.HasPrefix(rest, "μs") {
			return word + len("µs")
		}
	case "e", "E":
		// An exponent with a sign, as in 1e+06.
		if len(rest) > 1 && (rest[0] == '-' || rest[0] == '+') && isDigit(rest[1]) {
			return word + 1 + wordLength(rest[1:])
		}
	}

	return 0
}

// isID reports whether word consists of at least minID hexadecimal digits.
func isID(word string) bool { return len(word) >= minID && isHexadecimal(word) }

// isUUID reports whether text, which has the length of a UUID, also has its form.
func isUUID(text string) bool {
	for i := range len(text) {
		switch i {
		case 8, 13, 18, 23:
			if text[i] != '-' {
				return false
			}
		default:
			if !isHexadecimal(text[i : i+1]) {
				return false
			}
		}
	}

	return true
}

// appendWord appends word to out with # in place of its digits: x509 becomes x#, and 503rd becomes
// #rd. A word that switches between letters and digits more than once, such as a1b2, becomes a
// single #.
func appendWord(out []byte, word string) []byte {
	switches := 0
	for i := 1; i < len(word); i++ {
		if isDigit(word[i]) != isDigit(word[i-1]) {
			switches++
		}
	}

	switch {
	case switches > 1:
		return appendPlaceholder(out)
	case isDigit(word[0]):
		return append(appendPlaceholder(out), strings.TrimLeft(word, "0123456789")...)
	case switches == 1:
		return appendPlaceholder(append(out, strings.TrimRight(word, "0123456789")...))
	}

	return append(out, word...)
}

// lowercaseBit is the bit that distinguishes a lowercase ASCII letter from its capital.
const lowercaseBit = 0x20

func isVisible(c byte) bool { return ' ' < c && c < 0x7f }
func isDigit(c byte) bool   { return '0' <= c && c <= '9' }
func isLetter(c byte) bool  { return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') }

func isHexadecimal(text string) bool {
	for i := range len(text) {
		lower := text[i] | lowercaseBit
		if !isDigit(text[i]) && (lower < 'a' || lower > 'f') {
			return false
		}
	}
	return true
}
