package fingerprint

import (
	"bytes"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file replaces e-mail addresses in a fingerprint, so that errors that differ only in an address form one
// group. Numbers and IDs have already become the placeholder #, so an address can contain that character.

// replaceAddresses replaces each e-mail address in text with addressPlaceholder, together with any quotes or angle
// brackets around it. The numbers and IDs in text are already placeholders.
func replaceAddresses(text []byte) []byte {
	var out []byte
	done := 0 // text[:done] has been copied to out or replaced
	from := 0 // where the search for the next @ starts
	for {
		at := bytes.IndexByte(text[from:], '@')
		if at < 0 {
			break
		}
		at += from
		from = at + 1

		start := at - localPartLength(text[done:at])
		end := from + domainLength(text[from:])
		hasBothParts := start != at && end != from
		if !hasBothParts || inURLAuthority(text[:at]) {
			continue
		}

		// Include the enclosing pairs, so that <ann@example.com> and ann@example.com get the same fingerprint.
		for start > done && end < len(text) && isEnclosingPair(text[start-1], text[end]) {
			start--
			end++
		}

		out = append(out, text[done:start]...)
		out = append(out, addressPlaceholder...)

		done = end
		from = end
	}

	if out == nil { // text has no address
		return text
	}

	return append(out, text[done:]...)
}

// localPartLength returns the length of the local part of an address at the end of text. It excludes
// the valid but rare characters that also delimit values, as in "to=ann" and "/users/ann".
func localPartLength(text []byte) int {
	// A local part in quotes, which may be escaped, can contain any character.
	for _, quote := range []string{`\"`, `"`} {
		if inner, quoted := bytes.CutSuffix(text, []byte(quote)); quoted {
			if start := bytes.LastIndex(inner, []byte(quote)); start >= 0 {
				return len(text) - start
			}
			return 0
		}
	}

	start := len(text)
	for previous := '@'; start > 0; {
		r, size := utf8.DecodeLastRune(text[:start])
		if !continuesAddress(previous, r, "._-+%'’!$*^~") {
			break
		}
		previous = r
		start -= size
	}

	// An apostrophe belongs to the address in o'brien, but at the start it is an opening quote.
	return len(bytes.TrimLeft(text[start:], "'"))
}

// domainLength returns the length of the domain at the start of text, or 0 if there is none. A
// domain needs a dot, which excludes names such as rabbit@node and module@v#.
func domainLength(text []byte) int {
	// An IP address in brackets, as in ann@[10.0.0.1], has already become [#].
	if literal := "[#]"; bytes.HasPrefix(text, []byte(literal)) {
		return len(literal)
	}

	end := 0
	for previous := '@'; end < len(text); {
		r, size := utf8.DecodeRune(text[end:])
		if !continuesAddress(previous, r, ".-_") {
			break
		}
		previous = r
		end += size
	}

	// Trailing punctuation, such as the period that ends a sentence, is not part of the domain.
	domain := bytes.TrimRight(text[:end], ".-_")
	if bytes.IndexByte(domain, '.') <= 0 {
		return 0
	}

	return len(domain)
}

// continuesAddress reports whether r belongs to an address, when scanning away from its @. previous is the
// character that was scanned before r, and punctuation lists the signs that this part of the address allows.
func continuesAddress(previous, r rune, punctuation string) bool {
	// Chinese and Japanese put no space around an address, so a change from an ASCII letter to such a character ends
	// it. firstCJK is the start of Unicode's blocks for those scripts.
	const firstCJK = 0x2e80
	followsASCIILetter := previous < utf8.RuneSelf && isLetter(byte(previous))
	if r >= firstCJK && followsASCIILetter {
		return false
	}

	return r == placeholder ||
		unicode.IsLetter(r) || unicode.IsDigit(r) || unicode.IsMark(r) ||
		strings.ContainsRune(punctuation, r)
}

// inURLAuthority reports whether text ends in the user of a URL, as in "amqp://guest". The host that
// follows must not be replaced, because it distinguishes errors.
func inURLAuthority(text []byte) bool {
	i := bytes.LastIndexAny(text, "/? ")
	return i >= 0 && bytes.HasSuffix(text[:i+1], []byte("://"))
}

// isEnclosingPair reports whether left and right are a pair of angle brackets or quotes.
func isEnclosingPair(left, right byte) bool {
	isQuote := left == '"' || left == '\'' || left == '`'
	return (left == '<' && right == '>') || (isQuote && left == right)
}
