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

// slotBeforeConstant reports which status codes the placeholder text[i] can stand for, if it precedes one of the
// reasonConstants, as in "# NOT_FOUND". text is the second version of the fingerprint, in which # has replaced each
// number that [slotAt] did not take for a status code, and e-mail addresses are replaced too.
//
// A fingerprint of this version must not equal an earlier version's fingerprint of a different error, or a saved
// filter would select both; see [Matches]. The function therefore returns noStatus for each position in which
// slotAt could have kept the code of another error with the same text.
func slotBeforeConstant(text []byte, i int) statusSlot {
	before := text[:i]
	after := text[i+1:]

	n := constantLength(after)
	partOfName := i > 0 && !isSeparator(before[i-1])
	if n == 0 || partOfName {
		return noStatus
	}

	// shorten can drop everything after maxCut bytes. A constant that ends this late could be cut off, which would
	// leave a code without the evidence that this version has added it.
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

// followsAddress reports whether the text before a number ends in a replaced e-mail address, or in such an address
// and the word "code". [slotAt] ran before addresses were replaced, and may have read the end of the address as a
// keyword, as in "ann@example.status 404". The fingerprint no longer shows whether it did.
func followsAddress(before []byte) bool {
	var buf wordBuffer
	word, rest := buf.lastWord(before)
	if string(word) == "code" {
		word, rest = buf.lastWord(bytes.TrimRight(rest, "_-"))
	}
	return len(word) == 0 && bytes.HasSuffix(rest, []byte(addressPlaceholder))
}
