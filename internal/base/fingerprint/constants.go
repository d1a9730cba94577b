package fingerprint

// This file recognizes the status code in "404 NOT_FOUND". That rule is the third version of the
// fingerprint; see versions.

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

// slotBeforeConstant is like [slotAt], for a placeholder that precedes one of the reasonConstants. text
// is a result of [withoutAddresses].
//
// It skips each position in which slotAt could have kept the code of another error with the same
// text; see [Matches].
func slotBeforeConstant(text []byte, i int) statusSlot {
	before := text[:i]
	after := text[i+1:]

	n := constantLength(after)
	partOfName := i > 0 && !isSeparator(before[i-1])
	if n == 0 || partOfName {
		return noStatus
	}

	// shorten could cut off a constant that ends this late.
	mayBeCutOff := i+len("404")+n >= maxCut
	if followsAddress(before) || mayBeCutOff {
		return noStatus
	}

	if startsClause(before) || slotAfterKeyword(text, before, nil) != noStatus {
		return httpError
	}

	return noStatus
}

// constantLength returns the length of a space and a constant at the start of text, or 0 if there
// is none. A name before = is a field, not a constant.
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

// followsAddress reports whether an address is in the place of the keyword, or of the qualifier of
// "code". [slotAfterKeyword] has read the end of that address as a word, as in "ann@example.status".
func followsAddress(before []byte) bool {
	var buf wordBuffer
	word, rest := buf.lastWord(before)
	if string(word) == "code" {
		word, rest = buf.lastWord(bytes.TrimRight(rest, "_-"))
	}
	return len(word) == 0 && bytes.HasSuffix(rest, []byte(addressPlaceholder))
}
