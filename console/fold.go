package console

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"slices"
	"strings"
)

// This file lets the user collapse the nested values of an indented JSON payload. The message page
// renders each fold as a <details> element.

// Each fold adds about 60 bytes of markup, and browsers limit the nesting of elements.
const (
	maxFolds     = 1000
	maxFoldDepth = 32
)

// segment is a part of a displayed payload. The texts of all segments add up to the payload, with a
// newline after each segment that opens a fold.
type segment struct {
	Text   string
	Opens  bool // Text is the line that starts a fold
	Closes bool // a fold ends after Text
}

// jsonBlock is a nested JSON array or object whose content has lines of its own.
type jsonBlock struct {
	depth        int // 1 for a member of the top-level value
	openingLine  int // the offset of the line that has the opening bracket
	contentStart int // the offset of the next line
	closingLine  int // the offset of the line that has the closing bracket
}

// splitAtFolds splits text at the boundaries of its nested JSON values. It returns a single segment if text
// is not JSON, or has no line breaks to fold at.
func splitAtFolds(text string) []segment {
	var segments []segment
	var covered int // the length of text that segments cover
	var ends []int  // of the open folds, innermost last

	// closeUpTo ends the open folds that end at or before offset.
	closeUpTo := func(offset int) {
		for len(ends) > 0 && ends[len(ends)-1] <= offset {
			end := ends[len(ends)-1]
			segments = append(segments, segment{Text: text[covered:end], Closes: true})
			ends = ends[:len(ends)-1]
			covered = end
		}
	}

	// Each block adds the plain text before it, and its opening line. Its content follows in later segments: before a
	// nested block, or when closeUpTo ends the fold.
	for _, b := range limitBlocks(findBlocks(text)) {
		closeUpTo(b.openingLine)
		segments = append(segments,
			segment{Text: text[covered:b.openingLine]},
			segment{Text: text[b.openingLine : b.contentStart-1], Opens: true}, // without its newline
		)
		covered = b.contentStart
		ends = append(ends, b.closingLine)
	}

	closeUpTo(len(text))
	return append(segments, segment{Text: text[covered:]})
}

// findBlocks returns the blocks of text down to maxFoldDepth, ordered by their start. It omits the top-level
// value, whose fold would hide the whole payload.
func findBlocks(text string) (found []jsonBlock) {
	if !json.Valid([]byte(text)) {
		return nil
	}

	decoder := jsontext.NewDecoder(strings.NewReader(text), lenientJSON)
	var open []int // the offset after each bracket that is still open, innermost last
	for {
		token, err := decoder.ReadToken()
		if err != nil { // the end of the valid text
			break
		}
		offset := int(decoder.InputOffset())

		switch token.Kind() {
		case jsontext.KindBeginArray, jsontext.KindBeginObject:
			open = append(open, offset)
		case jsontext.KindEndArray, jsontext.KindEndObject:
			depth := decoder.StackDepth()
			start := open[depth]
			open = open[:depth]

			// The opening bracket must end its line, and the closing bracket must begin a later one.
			content := strings.TrimRight(text[start:offset-1], " \t")
			hasOwnLines := len(content) > 1 && strings.HasPrefix(content, "\n") && strings.HasSuffix(content, "\n")
			if hasOwnLines && depth > 0 && depth <= maxFoldDepth {
				found = append(found, jsonBlock{
					depth:        depth,
					openingLine:  strings.LastIndexByte(text[:start], '\n') + 1,
					contentStart: start + 1,
					closingLine:  start + len(content),
				})
			}
		}
	}

	slices.SortFunc(found, func(a, b jsonBlock) int { return cmp.Compare(a.openingLine, b.openingLine) })
	return found
}

// limitBlocks removes the deepest levels until at most maxFolds blocks remain. It removes whole
// levels, so that the elements of an array look alike.
func limitBlocks(all []jsonBlock) []jsonBlock {
	for depth := maxFoldDepth; len(all) > maxFolds; depth-- {
		all = slices.DeleteFunc(all, func(b jsonBlock) bool { return b.depth == depth })
	}
	return all
}
