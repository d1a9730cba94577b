package jsonedit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// checkSyntax returns the first syntax error in text, which must be valid UTF-8, or nil.
func checkSyntax(text []byte) *problem {
	if json.Valid(text) {
		return nil
	}
	if len(bytes.Trim(text, space)) == 0 {
		return &problem{0, "the payload is empty", "supply a JSON value"}
	}
	// NUL is invalid everywhere in JSON. It gives an early end its own offset, which would otherwise
	// equal that of an error in the last character.
	var syntax *json.SyntaxError
	if err := json.Unmarshal(append(slices.Clip(text), 0), new(json.RawMessage)); !errors.As(err, &syntax) {
		return &problem{0, fmt.Sprint(err), "correct the syntax"}
	}
	at := max(int(syntax.Offset)-1, 0)
	if at >= len(text) {
		return &problem{len(bytes.TrimRight(text, space)), "the JSON ends too early", "add the missing value, closing quote or closing bracket"}
	}
	return explain(text, at, syntax.Error())
}

// explain names the mistake at text[at]. It quotes at most one character, because payloads may hold
// secrets. message is the error of package json, which tells what the parser expected.
func explain(text []byte, at int, message string) *problem {
	r, _ := utf8.DecodeRune(text[at:])
	before := bytes.TrimRight(text[:at], space)
	parser := func(state string) bool { return strings.Contains(message, state) }
	next := func(words ...string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return bytes.HasPrefix(text[at:], []byte(word)) })
	}
	unexpected := fmt.Sprintf("unexpected %q", r)
	switch {
	case parser("in string literal"):
		return &problem{at, fmt.Sprintf("a string contains the control character %q", r), `close the string, or use an escape such as \n`}
	case parser("escape"):
		return &problem{at, "a string has an invalid escape sequence", `write a backslash as \\`}
	case parser("max depth"):
		return &problem{at, "the JSON is nested too deeply", "reduce the nesting"}
	case next("}", "]") && bytes.HasSuffix(before, []byte(",")):
		return &problem{len(before) - 1, "trailing comma", "remove it"}
	case next("//", "/*", "#"):
		return &problem{at, "JSON does not allow comments", "remove the comment"}
	case next("```"):
		return &problem{at, "Markdown code fence", "remove the lines that start with ```"}
	case next("NaN", "Infinity"):
		return &problem{at, "JSON does not allow NaN or Infinity", "use a number, a string or null"}
	case next("'", "‘", "’", "“", "”", "„"):
		return &problem{at, unexpected, `enclose strings in straight double quotes (")`}
	case r >= utf8.RuneSelf || r < ' ':
		return &problem{at, unexpected + " outside a string", "remove it"}
	case parser("after top-level value"):
		return &problem{at, unexpected + " after the end of the JSON value", "remove the extra text"}
	case parser("object key string"):
		return &problem{at, unexpected, "write a key in double quotes"}
	case parser("after object key:value pair"), parser("after array element"):
		return &problem{at, unexpected + " after a value", "add the missing comma or closing bracket, or correct the value"}
	case parser("after object key"):
		return &problem{at, unexpected + " after a key", "add a colon"}
	case parser("numeric literal"):
		return &problem{at, unexpected + " in a number", "write numbers like 12, -0.5 or 1e3"}
	}
	return &problem{at, unexpected, "write an object, an array, a string in double quotes, a number, true, false or null"}
}
