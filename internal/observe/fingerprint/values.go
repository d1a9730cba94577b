package fingerprint

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file replaces the numbers and IDs in an error's text with placeholders, so that similar errors get the same
// fingerprint.

// replaceValues replaces each number and ID with #. It appends the unsigned three-digit numbers
// among them to codes.
func replaceValues(text string, codes []codeCandidate) ([]byte, []codeCandidate) {
	out := make([]byte, 0, len(text))

	// signed is true if the previous token did not change the length of out. That is the case for the sign of a number,
	// which is dropped, and a signed number is not a status code.
	signed := false
	for len(text) > 0 {
		before := len(out)
		var n int
		out, n = appendToken(out, text)

		// Record the numbers that may be status codes, so that restoreStatusCodes can restore them. In "503.50", 503 is
		// recorded first. The token 50 then merges into the same placeholder, which shows that 503 was only part of a
		// longer value, so it is removed again.
		last := len(codes) - 1
		continuesLastCode := last >= 0 && codes[last].offset == len(out)-1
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

	// A # in the error itself counts as a value, so that "order #17" and "order 17" form one group.
	case c == placeholder:
		return appendPlaceholder(out), 1

	case startsWithSign(out, text):
		return out, 1 // the sign is dropped

	// Printable ASCII, and a single space before it, are copied without the Unicode checks below.
	case isVisible(c), c == ' ' && len(text) > 1 && isVisible(text[1]):
		return append(out, c), 1
	}

	// Any white space other than a single space becomes whiteSpacePlaceholder.
	spaces := len(text) - len(strings.TrimLeftFunc(text, unicode.IsSpace))
	if spaces == 1 && c == ' ' {
		return append(out, c), 1
	}
	if spaces > 0 {
		return append(out, whiteSpacePlaceholder...), spaces
	}

	// What remains is a control character or a character outside ASCII. An unprintable one becomes U+FFFD.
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

// valueLength returns the length of the value at the start of text, or 0 if there is none. A value is a UUID, a
// hexadecimal ID, a number with the prefix 0x, a duration, or a number with an exponent. A short plain number is left
// to appendWord. word is the length of the first word of text.
func valueLength(text string, word int) int {
	const uuid = 36
	first := text[:word]
	rest := text[word:]

	// The first group of a UUID has 8 digits, which is also the value of minIDLength.
	startsWithUUID := word == minIDLength && len(text) >= uuid && isUUID(text[:uuid]) && wordLength(text[uuid:]) == 0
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

// isID reports whether word consists of at least minIDLength hexadecimal digits.
func isID(word string) bool { return len(word) >= minIDLength && isHexadecimal(word) }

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

// isVisible reports whether c is a printable ASCII character other than a space.
func isVisible(c byte) bool { return ' ' < c && c < 0x7f }

func isDigit(c byte) bool  { return '0' <= c && c <= '9' }
func isLetter(c byte) bool { return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') }

// isHexadecimal reports whether text contains only hexadecimal digits, in either case. It is true for an empty text.
func isHexadecimal(text string) bool {
	for i := range len(text) {
		lower := text[i] | lowercaseBit
		if !isDigit(text[i]) && (lower < 'a' || lower > 'f') {
			return false
		}
	}
	return true
}
