package search

import (
	"bytes"
	"slices"
	"strings"
)

// JSON allows white space only next to its punctuation, and around the whole value.
const (
	jsonPunctuation = ":,[]{}"
	jsonSpace       = " \t\r\n"
)

// needle is text to look for in a payload.
type needle struct {
	exact       []byte
	folded      []byte // only if ignoresCase is set
	ignoresCase bool
}

// hasPunctuation reports whether n has any of JSON's punctuation.
func (n needle) hasPunctuation() bool {
	return bytes.ContainsAny(n.exact, jsonPunctuation) || bytes.ContainsAny(n.folded, jsonPunctuation)
}

// commonCore returns a part that all needles have, and that has no JSON punctuation and no outer white space. It is
// empty if it finds no such part. For `"Lee, Ann" <ann@example.com>` and `ann@example.com`, it is the latter.
//
// A payload that lacks the core matches none of the needles, in any spelling. One comparison therefore rejects most
// payloads, without parsing them.
func commonCore(needles ...needle) needle {
	var core needle
	var exact, folded [][]byte
	for _, n := range needles {
		exact = append(exact, n.exact)
		if n.ignoresCase {
			folded = append(folded, n.folded)
			core.ignoresCase = true
		}
	}

	core.exact = longestCommonPiece(exact)
	core.folded = longestCommonPiece(folded)
	return core
}

// longestCommonPiece splits each text at JSON's punctuation, and returns the longest piece that occurs in all texts.
func longestCommonPiece(texts [][]byte) (longest []byte) {
	isPunctuation := func(r rune) bool { return strings.ContainsRune(jsonPunctuation, r) }

	for _, text := range texts {
		for _, piece := range bytes.FieldsFunc(text, isPunctuation) {
			piece = bytes.Trim(piece, jsonSpace)
			lacksPiece := func(other []byte) bool { return !bytes.Contains(other, piece) }
			if len(piece) > len(longest) && !slices.ContainsFunc(texts, lacksPiece) {
				longest = piece
			}
		}
	}

	return longest
}
