// Package textfile decodes the text files that operators supply: settings, credentials and edited payloads.
package textfile

import (
	"bytes"
	"fmt"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns file as UTF-8 without a byte order mark. The file must be in UTF-8, or in UTF-16 with a byte order
// mark. Line endings are not changed. An error gives the line and column, and does not quote the text.
func Decode(file []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), file)
	if err != nil {
		return nil, err
	}

	if i := bytes.IndexByte(text, 0); i >= 0 {
		return nil, fmt.Errorf("%s: zero byte, as in UTF-32, or in UTF-16 without a byte order mark; save the file as UTF-8",
			Position(text, i))
	}

	// The decoder passes invalid UTF-8 through, and replaces invalid UTF-16 with U+FFFD. IndexRune finds both. In a
	// file of valid UTF-8, a U+FFFD is the author's.
	if i := bytes.IndexRune(text, utf8.RuneError); i >= 0 && !utf8.Valid(file) {
		return nil, fmt.Errorf("%s: invalid character, as in a damaged file or a code page such as Windows-1252; save the file as UTF-8",
			Position(text, i))
	}

	return text, nil
}

// Position describes the place of text[offset] as an editor does, such as "line 2, column 7".
func Position(text []byte, offset int) string {
	before := text[:offset]
	lineStart := bytes.LastIndexAny(before, "\r\n") + 1
	return fmt.Sprintf("line %d, column %d", LineBreaks(before)+1, utf8.RuneCount(before[lineStart:])+1)
}

// LineBreaks counts the line breaks in text, which can be LF, CRLF or CR.
func LineBreaks(text []byte) int {
	// The first two counts both include each CRLF, which is a single line break.
	return bytes.Count(text, []byte("\n")) + bytes.Count(text, []byte("\r")) - bytes.Count(text, []byte("\r\n"))
}
