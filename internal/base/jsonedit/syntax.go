package jsonedit

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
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

	at, in := locate(text)
	if at >= len(text) {
		return &problem{len(bytes.TrimRight(text, space)), "the JSON ends too early", "add the missing value, closing quote or closing bracket"}
	}

	return explain(text, at, in)
}

// explain names the mistake at text[at]. It quotes at most one character, because payloads may hold
// secrets.
func explain(text []byte, at int, in place) *problem {
	r, _ := utf8.DecodeRune(text[at:])
	before := bytes.TrimRight(text[:at], space)
	next := func(words ...string) bool {
		return slices.ContainsFunc(words, func(word string) bool { return bytes.HasPrefix(text[at:], []byte(word)) })
	}
	unexpected := fmt.Sprintf("unexpected %q", r)
	switch {
	case in == inString:
		return &problem{at, fmt.Sprintf("a string contains the control character %q", r), `close the string, or use an escape such as \n`}
	case in == inEscape:
		return &problem{at, "a string has an invalid escape sequence", `write a backslash as \\`}
	case in == tooDeep:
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
	case in == afterEnd:
		return &problem{at, unexpected + " after the end of the JSON value", "remove the extra text"}
	case in == beforeKey:
		return &problem{at, unexpected, "write a key in double quotes"}
	case in == afterValue:
		return &problem{at, unexpected + " after a value", "add the missing comma or closing bracket, or correct the value"}
	case in == afterKey:
		return &problem{at, unexpected + " after a key", "add a colon"}
	case in == inNumber:
		return &problem{at, unexpected + " in a number", "write numbers like 12, -0.5 or 1e3"}
	}

	return &problem{at, unexpected, "write an object, an array, a string in double quotes, a number, true, false or null"}
}
