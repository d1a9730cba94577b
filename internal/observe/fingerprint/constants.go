package fingerprint

// This file recognizes reason phrases that are spelled as constants, as in "404 NOT_FOUND".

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

// startsWithConstant reports whether text starts with a space and one of the reasonConstants. It reads = as part of
// the word, so that a field such as "NOT_FOUND=3" matches no constant.
func startsWithConstant(text []byte) bool {
	if len(text) == 0 || text[0] != ' ' {
		return false
	}

	n := 1
	for n < len(text) && (isLetter(text[n]) || text[n] == '_' || text[n] == '=') {
		n++
	}

	return slices.Contains(reasonConstants, string(text[1:n]))
}
