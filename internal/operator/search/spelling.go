package search

import (
	"bytes"
	"encoding/json"
)

// spelling is a way to write a JSON value. An operator may search for text as another encoder or the console wrote
// it, so [Matcher.MatchesPayload] also tries the payload in each spelling. An unescaped spelling is only for that
// comparison, and need not be valid JSON.
type spelling struct {
	spaceAfterColon bool
	unescaped       bool // strings have no escapes
}

// apply returns compact, which must be valid and compact JSON, in this spelling.
func (s spelling) apply(compact []byte) []byte {
	out := make([]byte, 0, len(compact)+len(compact)/4)
	for len(compact) > 0 {
		// A token is a whole string or any other single byte, so a colon within a string is not changed.
		token := compact[:1]
		if token[0] == '"' {
			token = firstString(compact)
		}
		compact = compact[len(token):]

		switch {
		case s.spaceAfterColon && token[0] == ':':
			out = append(out, ": "...)
		case s.unescaped && bytes.ContainsRune(token, '\\'):
			var value string
			_ = json.Unmarshal(token, &value) // cannot fail: the token is a valid string
			out = append(out, `"`+value+`"`...)
		default:
			out = append(out, token...)
		}
	}

	return out
}

// firstString returns the JSON string at the start of data, with its quotes.
func firstString(data []byte) []byte {
	end := 1
	for ; data[end] != '"'; end++ {
		if data[end] == '\\' {
			end++ // the escaped character may be a quote
		}
	}
	return data[:end+1]
}
