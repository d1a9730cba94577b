package fingerprint

// This file recognizes the status code in "404 NOT_FOUND". That rule is the third version of the
// fingerprint; see versions. A fingerprint is an error's text with # in place of its numbers, so that similar errors
// form one group. Status codes are put back, because they distinguish causes.

import (
	"bytes"
	"slices"
	"strings"
)

// reasonConstants holds the reason phrases of several words as Java and Google APIs spell them, such as
// NOT_FOUND. Spring also uses two names from RFC 7231 that net/http lacks.
var reasonConstants = func() []string {
	all := []string{"PAYLOAD_TOO_LARGE", "URI_TOO_LONG"}
	for _, reason := range reasonPhrases {
		if bytes.ContainsRune(reason, ' ') {
			all = append(all, strings.ToUpper(strings.ReplaceAll(string(reason), " ", "_")))
		}
	}
	return all
}()

// statusRangeBeforeConstant returns httpError if the placeholder text[i] stands for a status code before one of the
// reasonConstants, as in "# NOT_FOUND", and otherwise noStatus. text is the second version of the fingerprint, which
// has already restored the codes that [statusRangeAt] recognizes, and replaced e-mail addresses.
//
// Users save fingerprints as filters, and [Matches] compares a filter with every version. If this version restored a
// code where the second version can also have one, two different errors could get the same text in different versions,
// and a filter would select both. The function returns noStatus wherever it cannot rule that out.
func statusRangeBeforeConstant(text []byte, i int) statusRange {
	before := text[:i]
	after := text[i+1:]

	n := constantLength(after)
	partOfName := i > 0 && !isSeparator(before[i-1])
	if n == 0 || partOfName {
		return noStatus
	}

	// For a truncated error, shorten drops everything after truncatedPrefixLength bytes. It could then keep the
	// restored code but drop the constant, which is the only sign that this version restored the code.
	mayBeCutOff := i+len("404")+n >= truncatedPrefixLength
	if followsAddress(before) || mayBeCutOff {
		return noStatus
	}

	// The number must start a clause or follow a keyword, because in "order 404 NOT_FOUND" it is an ID.
	// statusRangeAfterKeyword rejects a number that is followed by a unit, as in "got 429 rows". It gets nil as the
	// following text, so that it cannot take the constant for a unit.
	if startsClause(before) || statusRangeAfterKeyword(text, before, nil) != noStatus {
		return httpError
	}

	return noStatus
}

// constantLength returns the length of a space and one of the reasonConstants at the start of text, or 0 if there is
// none. It reads = as part of the word, so that a field such as "NOT_FOUND=3" matches no constant.
func constantLength(text []byte) int {
	if len(text) == 0 || text[0] != ' ' {
		return 0
	}

	n := 1
	for n < len(text) && (isLetter(text[n]) || text[n] == '_' || text[n] == '=') {
		n++
	}

	if !slices.Contains(reasonConstants, string(text[1:n])) {
		return 0
	}

	return n
}

// followsAddress reports whether the text before a number ends in a replaced e-mail address, or in such an address and
// the word "code". [statusRangeAt] ran before addresses were replaced, and may have read the end of the address as a
// keyword, as in "ann@example.status 404". The fingerprint no longer shows whether it did.
func followsAddress(before []byte) bool {
	var buf wordBuffer
	word, rest := buf.lastWord(before)
	if string(word) == "code" {
		word, rest = buf.lastWord(bytes.TrimRight(rest, "_-"))
	}
	return len(word) == 0 && bytes.HasSuffix(rest, []byte(addressPlaceholder))
}
