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
	if len(bytes.Trim(text, whiteSpace)) == 0 {
		return &problem{offset: 0, cause: "the payload is empty", fix: "supply a JSON value"}
	}

	offset, state := locateSyntaxError(text)

	// The parser ran out of text. The problem is placed before any trailing white space, where the operator must
	// continue.
	if offset >= len(text) {
		return &problem{
			offset: len(bytes.TrimRight(text, whiteSpace)),
			cause:  "the JSON ends too early",
			fix:    "add the missing value, closing quote or closing bracket",
		}
	}

	return explainSyntaxError(text, offset, state)
}

// explainSyntaxError describes the mistake at text[offset] and its fix, for the operator. state comes from
// [locateSyntaxError]. The result quotes at most one character, because payloads may hold secrets.
func explainSyntaxError(text []byte, offset int, state parseState) *problem {
	r, _ := utf8.DecodeRune(text[offset:])
	before := bytes.TrimRight(text[:offset], whiteSpace)
	unexpected := fmt.Sprintf("unexpected %q", r)

	nextIs := func(words ...string) bool {
		return slices.ContainsFunc(words, func(word string) bool {
			return bytes.HasPrefix(text[offset:], []byte(word))
		})
	}
	problemHere := func(cause, fix string) *problem {
		return &problem{offset: offset, cause: cause, fix: fix}
	}

	// In these states, the parser has already identified the mistake.
	switch state {
	case inString:
		cause := fmt.Sprintf("a string contains the control character %q", r)
		return problemHere(cause, `close the string, or use an escape such as \n`)
	case inEscape:
		return problemHere("a string has an invalid escape sequence", `write a backslash as \\`)
	case tooDeep:
		return problemHere("the JSON is nested too deeply", "reduce the nesting")
	}

	// Common mistakes are recognized by their text, which gives a more specific fix than the state.
	switch {
	case nextIs("}", "]") && bytes.HasSuffix(before, []byte(",")):
		return &problem{offset: len(before) - 1, cause: "trailing comma", fix: "remove it"}
	case nextIs("//", "/*", "#"):
		return problemHere("JSON does not allow comments", "remove the comment")
	case nextIs("```"):
		return problemHere("Markdown code fence", "remove the lines that start with ```")
	case nextIs("NaN", "Infinity"):
		return problemHere("JSON does not allow NaN or Infinity", "use a number, a string or null")
	case nextIs("'", "‘", "’", "“", "”", "„"):
		return problemHere(unexpected, `enclose strings in straight double quotes (")`)
	// Outside a string, JSON allows no non-ASCII characters, and no control characters other than white space.
	case r >= utf8.RuneSelf || r < ' ':
		return problemHere(unexpected+" outside a string", "remove it")
	}

	// Any other mistake is described by what the grammar expected in its place.
	switch state {
	case afterEnd:
		return problemHere(unexpected+" after the end of the JSON value", "remove the extra text")
	case beforeKey:
		return problemHere(unexpected, "write a key in double quotes")
	case afterValue:
		return problemHere(unexpected+" after a value", "add the missing comma or closing bracket, or correct the value")
	case afterKey:
		return problemHere(unexpected+" after a key", "add a colon")
	case inNumber:
		return problemHere(unexpected+" in a number", "write numbers like 12, -0.5 or 1e3")
	}

	return problemHere(unexpected, "write an object, an array, a string in double quotes, a number, true, false or null")
}
