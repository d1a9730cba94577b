package jsonedit

import "strings"

// This file finds where invalid JSON first breaks the grammar, and what the grammar expected there. The function
// explainSyntaxError turns that into advice for the operator. Package json still decides whether a payload is valid.

// parseState is a position in the grammar of JSON.
type parseState int

const (
	inValue    parseState = iota // where a value must start, or inside true, false or null
	inString                     // between the quotes of a string or key
	inEscape                     // after a backslash in a string
	inNumber                     // after a number's sign or first digit
	beforeKey                    // where a key must start
	afterKey                     // where a colon must follow
	afterValue                   // where a comma or closing bracket must follow
	afterEnd                     // after the outermost value, where only white space is allowed
	tooDeep                      // at a bracket that exceeds maxDepth
)

const (
	maxDepth = 10000 // as in package json
	digits   = "0123456789"
)

// locateSyntaxError returns the offset and the parser's state at the first error in text, which must be invalid JSON.
// The errors of package json are unsuitable, because they differ between Go releases.
func locateSyntaxError(text []byte) (offset int, state parseState) {
	p := parser{text: text}
	if p.parseValue(0) {
		// The value is valid but the text is not, so the error is whatever follows the value.
		p.advanceTo(afterEnd)
	}
	return p.offset, p.state
}

// parser stops at the first byte that the grammar does not allow. Its methods then return false.
type parser struct {
	text   []byte
	offset int        // the offset of the next byte
	state  parseState // where in the grammar that byte is
}

// accept consumes the next byte if it is in set.
func (p *parser) accept(set string) bool {
	ok := p.offset < len(p.text) && strings.IndexByte(set, p.text[p.offset]) >= 0
	if ok {
		p.offset++
	}
	return ok
}

// acceptRun consumes one or more bytes that are in set.
func (p *parser) acceptRun(set string) (ok bool) {
	for p.accept(set) {
		ok = true
	}
	return ok
}

// acceptEach consumes one byte of each set.
func (p *parser) acceptEach(sets ...string) bool {
	for _, set := range sets {
		if !p.accept(set) {
			return false
		}
	}
	return true
}

// advanceTo skips white space, and records the state at which the parser has arrived.
func (p *parser) advanceTo(state parseState) {
	p.acceptRun(whiteSpace)
	p.state = state
}

// parseValue consumes a value. depth is the number of objects and arrays around it.
func (p *parser) parseValue(depth int) bool {
	p.advanceTo(inValue)

	switch {
	case depth == maxDepth && p.accept("{["):
		p.offset-- // the error is at the bracket
		p.state = tooDeep
		return false
	case p.accept("{"):
		return p.parseElements("}", func() bool { return p.parseKey() && p.parseValue(depth+1) })
	case p.accept("["):
		return p.parseElements("]", func() bool { return p.parseValue(depth + 1) })
	case p.accept(`"`):
		return p.parseRestOfString()
	case p.accept("t"):
		return p.acceptEach("r", "u", "e")
	case p.accept("f"):
		return p.acceptEach("a", "l", "s", "e")
	case p.accept("n"):
		return p.acceptEach("u", "l", "l")
	}

	return p.parseNumber()
}

// parseElements consumes the rest of an object or array. end is its closing bracket, and the function element consumes
// one member.
func (p *parser) parseElements(end string, element func() bool) bool {
	p.acceptRun(whiteSpace)
	if p.accept(end) {
		return true
	}

	for element() {
		p.advanceTo(afterValue)
		if !p.accept(",") {
			return p.accept(end)
		}
	}

	return false
}

// parseKey consumes an object's key and its colon.
func (p *parser) parseKey() bool {
	p.advanceTo(beforeKey)
	if !p.accept(`"`) || !p.parseRestOfString() {
		return false
	}
	p.advanceTo(afterKey)
	return p.accept(":")
}

// parseRestOfString consumes a string after its opening quote.
func (p *parser) parseRestOfString() bool {
	const hex = digits + "abcdefABCDEF"
	for !p.accept(`"`) {
		if p.offset == len(p.text) || p.text[p.offset] < ' ' { // the end of the text, or a control character
			p.state = inString
			return false
		}

		if !p.accept(`\`) {
			p.offset++
			continue
		}

		validEscape := p.accept(`"\/bfnrt`) || p.acceptEach("u", hex, hex, hex, hex)
		if !validEscape {
			p.state = inEscape
			return false
		}
	}

	return true
}

// parseNumber consumes a number. parseValue calls it for any text that starts no other kind of value. It therefore sets
// p.state to inNumber only after a sign or a digit, so that other text is reported as an invalid value and not as an
// invalid number.
func (p *parser) parseNumber() bool {
	if p.accept("-") {
		p.state = inNumber
	}
	if !p.accept("0") && !p.acceptRun(digits) {
		return false
	}

	p.state = inNumber
	if p.accept(".") && !p.acceptRun(digits) {
		return false
	}

	if p.accept("eE") {
		p.accept("+-")
		return p.acceptRun(digits)
	}

	return true
}
