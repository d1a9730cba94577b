package config

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/internal/base/jsonedit"
)

// DecodeText decodes UTF-8, UTF-16 or UTF-32, with or without a byte order mark, and normalizes line
// endings. It rejects legacy code pages, which cannot be identified reliably.
func DecodeText(file []byte) (string, error) {
	// ToUTF8 converts a valid file, and returns a malformed one unchanged. A file that still looks like UTF-16
	// afterward is therefore damaged. If only some characters are invalid, the code below replaces them with U+FFFD.
	// If the last character is cut off, it rejects the file.
	file = jsonedit.ToUTF8(file)
	text := string(bytes.TrimPrefix(file, []byte("\ufeff")))
	if order := utf16Order(file); order != nil {
		units := make([]uint16, len(file)/2)
		if len(file)%2 != 0 || binary.Read(bytes.NewReader(file), order, units) != nil {
			return "", errors.New("the file is truncated UTF-16; save it as UTF-8")
		}
		text = strings.TrimPrefix(string(utf16.Decode(units)), "\ufeff")
	}

	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
	for i, line := range strings.Split(text, "\n") {
		if !utf8.ValidString(line) {
			return "", fmt.Errorf("line %d is not valid UTF-8; save the file as UTF-8", i+1)
		}
	}

	return text, nil
}

// utf16Order returns the byte order of a UTF-16 file, or nil for other encodings. Without a byte
// order mark, it assumes that the first character is ASCII.
func utf16Order(file []byte) binary.ByteOrder {
	if len(file) < 2 {
		return nil
	}

	first := file[0]
	second := file[1]
	switch {
	case first == 0xff && second == 0xfe: // byte order mark
		return binary.LittleEndian
	case first == 0xfe && second == 0xff: // byte order mark
		return binary.BigEndian
	case first != 0 && second == 0: // ASCII character
		return binary.LittleEndian
	case first == 0 && second != 0: // ASCII character
		return binary.BigEndian
	}

	return nil
}
