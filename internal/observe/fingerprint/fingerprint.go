// Package fingerprint groups error messages that differ only in numbers, IDs and e-mail addresses.
// Errors with different status codes, such as HTTP 402 and 503, stay in different groups.
//
// The fingerprint of an error is its text with placeholders for those values. The lists of failures group messages
// by it, and the logger uses it to recognize repeated errors. Users also pass a fingerprint as a filter.
package fingerprint

import (
	"fmt"
	"hash/fnv"
	"strings"
	"unicode/utf8"
)

const (
	// maxLength is the maximum length of a fingerprint. A longer text is reduced to its first and
	// last bytes, because either end can distinguish it from other errors.
	maxLength  = 300
	headLength = 180
	tailLength = 90
	// truncatedPrefixLength is how many leading bytes of the fingerprint count if the error was truncated for storage.
	// Storage cuts at a fixed length, so two errors that differ only in the length of a number are cut at different
	// words. Ignoring their ends keeps them in one group.
	truncatedPrefixLength = 1024
	// minIDLength is the minimum length of a hexadecimal ID.
	minIDLength = 8
	// preallocatedCodes is how many three-digit numbers an error can have without an extra allocation.
	preallocatedCodes = 8
	// Empty is the fingerprint of an empty message.
	Empty = "(no text)"
	// placeholder replaces a number or an ID.
	placeholder = '#'
	// nonStatusPlaceholder replaces a value that is in the position of a status code but is not one.
	nonStatusPlaceholder = "##"
	// addressPlaceholder replaces an e-mail address.
	addressPlaceholder = "##@##"
	// whiteSpacePlaceholder (two spaces) replaces any white space other than a single space, such as a tab or a
	// line break, so that users can type a fingerprint as a search filter.
	whiteSpacePlaceholder = "  "
	// ellipsis marks a truncation.
	ellipsis = "…"
)

// Text returns the fingerprint of an error message: its first line, with # in place of each number
// and ID, and ##@## in place of each e-mail address. Status codes are kept. See [firstLine] for the
// cases in which later lines are included. The result contains only printable characters.
func Text(message string) string {
	message = firstLine(strings.TrimSpace(message))

	// Status codes are recognized by the words around them, which is simpler once every value is a placeholder.
	text, codes := replaceValues(message, make([]codeCandidate, 0, preallocatedCodes))
	text = restoreStatusCodes(text, codes)
	text = replaceAddresses(text)

	return shorten(message, text)
}

// Matches reports whether the filter group, a result of [Text], selects an error message.
func Matches(group, message string) bool { return Text(message) == group }

// shorten limits pattern, the fingerprint of message, to maxLength bytes. A longer pattern keeps its start and its
// end, with a checksum between them.
//
// message is needed only to see whether it is empty, or ends in the ellipsis that inbox.Clean appends when it truncates
// a text for storage.
func shorten(message string, pattern []byte) string {
	if message == "" {
		return Empty
	}

	text := string(pattern)
	truncatedForStorage := strings.HasSuffix(message, ellipsis) && len(message) > truncatedPrefixLength
	if truncatedForStorage && len(text) > truncatedPrefixLength {
		text = text[:truncatedPrefixLength]
	}
	if len(text) <= maxLength {
		return text
	}

	// The checksum distinguishes texts that differ only in the middle.
	sum := fnv.New32a()
	_, _ = sum.Write([]byte(text))

	head := trimCutText(text[:headLength])
	tail := trimCutText(text[len(text)-tailLength:])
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
	text = strings.ReplaceAll(text, whiteSpacePlaceholder, ellipsis)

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
//
// Such a line is only a heading, as in "2 errors occurred:", and would not distinguish errors. Blank lines are skipped
// over.
func firstLine(text string) string {
	end := 0
	// afterHeading is true if the next line belongs to the result in any case, as the first line does.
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
