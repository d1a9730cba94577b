// Package jsonedit checks the payload with which an operator replaces a JSON payload. The CLI and
// the console use it. The stores do not, so programs can store any bytes.
package jsonedit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/watermill-inbox/watermill-inbox/internal/textfile"
)

// whiteSpace holds the white space characters of JSON.
const whiteSpace = " \t\r\n"

// ChecksEditsOf reports whether edits of a payload are checked. That is the case if the payload is a JSON
// object or array in UTF-8. Scalars are excluded, because text or binary data such as the byte "1"
// can be valid JSON by accident.
func ChecksEditsOf(payload []byte) bool {
	start := bytes.TrimLeft(payload, whiteSpace)
	return len(start) > 0 && (start[0] == '{' || start[0] == '[') && isValidJSON(payload)
}

// Prepare returns the bytes to store when an operator replaces the payload old with edited.
//
// If [ChecksEditsOf] is true for old, Prepare decodes edited with [textfile.Decode], and
// returns an error if the result is not valid JSON. Otherwise, or if force is set, it returns edited
// unchanged.
//
// note is a sentence for the operator. It is empty unless edited was converted, or replaces valid
// JSON with something else.
func Prepare(old, edited []byte, force bool) (payload []byte, note string, err error) {
	switch {
	// A valid edit needs no conversion. If the old payload is not JSON, the new one need not be either.
	case isValidJSON(edited) || !isValidJSON(old):
		return edited, "", nil
	// The old payload is valid JSON and the edit is not. In the next two cases, the operator only gets a note.
	case force:
		note = "The new payload is not valid JSON in UTF-8. The edit is forced, so its bytes are used unchanged."
		return edited, note, nil
	case !ChecksEditsOf(old):
		note = "The new payload is not valid JSON in UTF-8. " +
			"Its bytes are used unchanged, because the old payload is not a JSON object or array."
		return edited, note, nil
	}

	text, err := textfile.Decode(edited)
	if err != nil {
		return nil, "", fmt.Errorf("the new payload is not valid JSON: %w", err)
	}
	if err := CheckSyntax(text); err != nil {
		return nil, "", fmt.Errorf("the new payload is not valid JSON: %w", err)
	}

	if utf8.Valid(edited) {
		return text, "A byte order mark was removed from the new payload.", nil
	}
	return text, "The new payload was converted from UTF-16 to UTF-8.", nil
}

// CheckSyntax returns an error with the line and column of the first syntax error in text, which must be UTF-8. The
// error quotes only the offending character or escape sequence, because the text may hold secrets.
func CheckSyntax(text []byte) error {
	err := json.Unmarshal(text, new(json.RawMessage))

	var syntax *json.SyntaxError
	if !errors.As(err, &syntax) {
		return err
	}

	// Offset counts the bytes that were read, including all bytes of the offending character.
	_, size := utf8.DecodeLastRune(text[:syntax.Offset])
	offset := int(syntax.Offset) - size

	return fmt.Errorf("%s: %s; write one complete JSON value, with straight double quotes and without comments or trailing commas",
		textfile.Position(text, offset), syntax.Error())
}

// isValidJSON also checks the encoding, because package json silently replaces invalid UTF-8.
func isValidJSON(payload []byte) bool { return utf8.Valid(payload) && json.Valid(payload) }
