package storage

import (
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/internal/introspect"
)

// RetryEscaped calls write with a text function that returns its argument unchanged. If the write
// fails because the database's encoding, such as LATIN1, cannot represent a character, it calls
// write again with [EscapeASCII].
//
// write must pass its free-form strings, such as error texts, through the text function. They are then stored in a
// less readable form instead of failing the write. PostgreSQL aborts a transaction after the error, so write must
// use its own transaction or savepoint.
func RetryEscaped(write func(text func(string) string) error) error {
	const untranslatable = "22P05" // PostgreSQL's untranslatable_character

	err := write(func(text string) string { return text })
	if introspect.CodeOf(err).SQLState == untranslatable {
		return write(EscapeASCII)
	}
	return err
}

// EscapeASCII replaces non-ASCII characters with JSON escapes, such as \u0141 for Ł. Escaped JSON
// keeps its meaning.
func EscapeASCII(text string) string {
	const digits = "0123456789abcdef"
	var out strings.Builder
	for _, r := range text {
		if r < utf8.RuneSelf {
			out.WriteRune(r)
			continue
		}

		// JSON writes each UTF-16 code unit as four hexadecimal digits.
		for _, unit := range utf16.Encode([]rune{r}) {
			out.WriteString(`\u`)
			for shift := 12; shift >= 0; shift -= 4 {
				out.WriteByte(digits[unit>>shift&0xf])
			}
		}
	}

	return out.String()
}
