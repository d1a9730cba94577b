package jsonedit

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"
)

// Editors and shells, especially on Windows, save text as UTF-16 or with a byte order mark. Go's JSON decoder
// accepts neither, so this file converts an edited payload to plain UTF-8.

const (
	bom      = "\ufeff"
	saveUTF8 = "save the file as UTF-8"
)

// decodeToUTF8 converts data to UTF-8 without a byte order mark. note is a sentence that tells the operator about the
// conversion, or "" if none was needed. If data is malformed, p says why, and text includes at least everything before
// p.offset, so that the caller can compute the line and column.
func decodeToUTF8(data []byte) (text []byte, note string, p *problem) {
	if name, width, order := wideEncoding(data); width > 0 {
		text, ok := decodeWide(data, width, order)
		text = bytes.TrimLeft(text, bom)
		if !ok {
			return text, "", &problem{
				offset: len(text),
				cause:  "the text looks like " + name + ", but has an incomplete or invalid character",
				fix:    saveUTF8,
			}
		}
		return text, "The new payload was converted from " + name + " to UTF-8.", nil
	}

	text = bytes.TrimLeft(data, bom)
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRune(text[i:])
		// A size of 1 distinguishes an invalid byte from a correctly encoded U+FFFD.
		if r == utf8.RuneError && size == 1 {
			cause := fmt.Sprintf(
				"byte 0x%02X is not valid UTF-8, so the text may be in a code page such as Windows-1252", text[i])
			return text, "", &problem{offset: i, cause: cause, fix: saveUTF8}
		}
		i += size
	}

	if len(text) < len(data) {
		note = "A byte order mark was removed from the new payload."
	}

	return text, note, nil
}

// wideEncoding detects UTF-16 and UTF-32, and returns the size of a code unit, or 0 for any other
// encoding. It needs no byte order mark, because JSON starts with an ASCII character.
func wideEncoding(data []byte) (name string, width int, order binary.ByteOrder) {
	canStartJSON := func(unit uint32) bool {
		const byteOrderMark = 0xfeff
		isASCII := 0 < unit && unit < utf8.RuneSelf
		return unit == byteOrderMark || isASCII
	}

	// UTF-32 is tested first, because its little-endian form also starts with a valid unit of UTF-16.
	le := binary.LittleEndian
	be := binary.BigEndian
	switch {
	case len(data) >= 4 && canStartJSON(le.Uint32(data)):
		return "UTF-32LE", 4, le
	case len(data) >= 4 && canStartJSON(be.Uint32(data)):
		return "UTF-32BE", 4, be
	case len(data) >= 2 && canStartJSON(uint32(le.Uint16(data))):
		return "UTF-16LE", 2, le
	case len(data) >= 2 && canStartJSON(uint32(be.Uint16(data))):
		return "UTF-16BE", 2, be
	}

	return "", 0, nil
}

// decodeWide converts UTF-16 or UTF-32 to UTF-8. It stops at the first invalid character, whereas
// [utf16.Decode] would silently replace it.
func decodeWide(data []byte, width int, order binary.ByteOrder) (text []byte, ok bool) {
	for len(data) >= width {
		r := rune(order.Uint16(data))
		size := width
		if width == 4 {
			r = rune(order.Uint32(data))
		} else if utf16.IsSurrogate(r) && len(data) >= 4 {
			if pair := utf16.DecodeRune(r, rune(order.Uint16(data[2:]))); pair != utf8.RuneError {
				r = pair
				size = 4
			}
		}

		if !utf8.ValidRune(r) {
			break
		}

		text = utf8.AppendRune(text, r)
		data = data[size:]
	}

	return text, len(data) == 0
}
