package search

import (
	"bytes"
	"encoding/json/jsontext"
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
	decoder := jsontext.NewDecoder(bytes.NewBuffer(compact), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	for {
		start := decoder.InputOffset()
		token, err := decoder.ReadToken()
		if err != nil { // the end of the valid input
			return out
		}

		// The decoder reads a comma or a colon together with the token that follows it.
		text := compact[start:decoder.InputOffset()]
		if separator := text[0]; separator == ',' || separator == ':' {
			text = text[1:]
			out = append(out, separator)
			if separator == ':' && s.spaceAfterColon {
				out = append(out, ' ')
			}
		}

		if s.unescaped && bytes.ContainsRune(text, '\\') {
			text = []byte(`"` + token.String() + `"`)
		}
		out = append(out, text...)
	}
}
