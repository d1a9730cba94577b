package inbox

import (
	"fmt"
	"strings"
	"unicode/utf8"
)

// TextFault validates text for storage. It returns a description of the problem, or "" if there is
// none. Text is invalid if it is longer than bound bytes, is not valid UTF-8, or contains a NUL
// byte, which PostgreSQL rejects.
func TextFault(text string, bound int) string {
	switch {
	case len(text) > bound:
		return fmt.Sprintf("has %d bytes, at most %d are allowed", len(text), bound)
	case !utf8.ValidString(text):
		return "is not valid UTF-8"
	case strings.IndexByte(text, 0) >= 0:
		return "contains a NUL byte"
	}

	return ""
}

// Clean sanitizes untrusted text so that it can be stored, logged or sent in a header. It replaces
// invalid UTF-8 and NUL bytes with "?". If text is longer than bound bytes, Clean truncates it to
// that length and appends an ellipsis.
func Clean(text string, bound int) string {
	cut := text
	if len(cut) > bound {
		cut = cut[:bound]
	}

	cut = strings.ReplaceAll(strings.ToValidUTF8(cut, "?"), "\x00", "?")
	if len(text) > bound {
		cut += "…"
	}

	return cut
}
