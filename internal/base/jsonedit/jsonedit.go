// Package jsonedit checks the payload with which an operator replaces a JSON payload. The CLI and
// the console use it. The stores do not, so programs can store any bytes.
package jsonedit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"unicode/utf8"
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
// If [ChecksEditsOf] is true for old, Prepare converts edited to UTF-8 without a byte order mark, and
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

	text, note, p := decodeToUTF8(edited)
	if p == nil {
		p = checkSyntax(text)
	}

	if p != nil {
		line, column := lineAndColumnAfter(text[:p.offset])
		return nil, "", fmt.Errorf("the new payload is not valid JSON: line %d, column %d: %s; %s",
			line, column, p.cause, p.fix)
	}

	return text, note, nil
}

// isValidJSON also checks the encoding, because package json silently replaces invalid UTF-8.
func isValidJSON(payload []byte) bool { return utf8.Valid(payload) && json.Valid(payload) }

// problem is a reason to reject a payload.
type problem struct {
	offset     int // in bytes of the decoded text
	cause, fix string
}

// lineAndColumnAfter returns the line and column that follow text. Both start at 1, and columns count
// characters, as in an editor.
func lineAndColumnAfter(text []byte) (line, column int) {
	// The first two counts both include each "\r\n", which is a single line break.
	breaks := bytes.Count(text, []byte("\n")) + bytes.Count(text, []byte("\r")) - bytes.Count(text, []byte("\r\n"))

	lastLine := text[bytes.LastIndexAny(text, "\r\n")+1:]
	return breaks + 1, utf8.RuneCount(lastLine) + 1
}
