package fingerprint

import (
	"bytes"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// This file puts status codes back into a fingerprint in which every number is already a placeholder,
// so that "status 402" and "status 503" form separate groups. The words around a placeholder decide
// whether it stands for a status code.

// codeCandidate is a three-digit number that a placeholder replaced, and that may be a status code.
type codeCandidate struct {
	offset int // the placeholder's position in the fingerprint
	value  int // the original number
}

// statusRange describes which numbers are status codes at a position in an error.
type statusRange int

const (
	noStatus  statusRange = iota // none: the placeholder stays
	anyStatus                    // 100 to 599
	httpError                    // only HTTP error codes, because counts and amounts are also common there
)

// accepts reports whether value is a status code in a position of this kind.
func (s statusRange) accepts(value int) bool {
	if s == httpError {
		isStandard := value >= 400 && http.StatusText(value) != ""
		// These codes are not standard: nginx uses 499, and CDNs such as Cloudflare use 520 to 530.
		isFromProxy := value == 499 || (520 <= value && value <= 530)
		return isStandard || isFromProxy
	}
	return 100 <= value && value <= 599
}

// restoreStatusCodes puts the status codes back into text. codes holds the numbers that placeholders have replaced.
// Any other value in the position of a status code becomes nonStatusPlaceholder.
func restoreStatusCodes(text []byte, codes []codeCandidate) []byte {
	var out []byte
	done := 0 // text[:done] has been copied to out or replaced
	for i, c := range text {
		if c != placeholder {
			continue
		}

		s := statusRangeAt(text, i)
		if s == noStatus {
			continue
		}

		out = slices.Grow(out, len(text)-done+2) // a code is two bytes longer than its placeholder
		out = append(out, text[done:i]...)
		done = i + 1

		j := slices.IndexFunc(codes, func(c codeCandidate) bool { return c.offset == i })
		if j >= 0 && s.accepts(codes[j].value) {
			out = strconv.AppendInt(out, int64(codes[j].value), 10)
		} else {
			out = append(out, nonStatusPlaceholder...)
		}
	}

	if out == nil {
		return text
	}

	return append(out, text[done:]...)
}

// statusRangeAt classifies the placeholder text[i] by the words around it.
func statusRangeAt(text []byte, i int) statusRange {
	before := text[:i]
	after := text[i+1:]

	joinedToPrevious := i > 0 && !isSeparator(before[i-1])
	joinedToNext := len(after) > 0 && isLetter(after[0])
	if joinedToPrevious || joinedToNext {
		return noStatus // part of a name, such as cus_# or #rd
	}

	if s := statusRangeAfterKeyword(text, before, after); s != noStatus {
		return s
	}

	// This is a status line such as "HTTP/1.1 503", whose version has become a placeholder.
	if bytes.HasSuffix(before, []byte("HTTP/# ")) {
		return anyStatus
	}

	// A code can also precede its reason phrase, as in "404 Not Found". It must then start a clause, because in "Order
	// 404 Not Found" the number is an ID.
	precedesCapital := len(after) > 1 && after[0] == ' ' && 'A' <= after[1] && after[1] <= 'Z'
	if precedesCapital && startsClause(before) && startsWithReason(after[1:]) {
		return httpError
	}

	// The same goes for "404 NOT_FOUND", which can also follow a keyword, as in "got 404 NOT_FOUND". The text after the
	// number is omitted from that test, because the constant would be taken for a unit, as in "got 429 rows".
	if startsWithConstant(after) && (startsClause(before) || statusRangeAfterKeyword(text, before, nil) != noStatus) {
		return httpError
	}

	return noStatus
}

// statusRangeAfterKeyword classifies a placeholder by the word that introduces it.
//
// text is the whole fingerprint, and before and after are its parts on either side of the placeholder.
func statusRangeAfterKeyword(text, before, after []byte) statusRange {
	var buf wordBuffer
	word, rest := buf.lastWord(before)

	// direct stays true if the number directly follows a keyword that names a code, as in "status 429".
	// Otherwise the number may be a quantity, which the words after it must rule out.
	direct := true
	// hasWith is set if "with" is among the skipped words. "failed with 503" names a status, but "failed 503" may not.
	hasWith := false

	// Skip up to two filler words, as in "responded with a 503".
	for range 2 {
		switch string(word) {
		case "with", "a", "an", "is", "was", "of", "back":
			direct = false
			hasWith = hasWith || string(word) == "with"
			word, rest = buf.lastWord(rest)
		}
	}

	s := noStatus
	switch string(word) {
	case "code":
		if qualifier, _ := buf.lastWord(bytes.TrimRight(rest, "_-")); makesIdentifier(qualifier) {
			return noStatus
		}
		s = anyStatus

	case "status", "statuscode", "httpstatus", "httpstatuscode", "httpcode",
		"responsestatus", "responsecode", "errorcode":
		s = anyStatus

	case "http":
		s = anyStatus

		// net/http prefixes its errors with "http: ", so a number after that prefix may be a quantity.
		direct = direct && !bytes.HasSuffix(before, []byte(": "))

	case "answered", "responded", "replied":
		s = anyStatus
		direct = false

	case "returned", "returns", "response", "error":
		s = httpError
		direct = false

	case "failed", "rejected", "refused", "declined", "service", "provider", "gateway", "upstream", "api":
		if hasWith || bytes.HasSuffix(before, []byte(": ")) { // as in "payment service: 503"
			s = httpError
			direct = false
		}

	case "got", "received":
		if !comparesValues(text) {
			s = httpError
			direct = false
		}
	}

	if s == noStatus || (!direct && isQuantity(after)) {
		return noStatus
	}

	return s
}

// makesIdentifier reports whether a qualifier makes "code" an identifier, as in "area code 415".
func makesIdentifier(qualifier []byte) bool {
	switch string(qualifier) {
	case "zip", "postal", "post", "area", "country", "dialing", "currency", "bank", "branch", "sort", "tax",
		"product", "item", "article", "sku", "promo", "coupon", "discount", "voucher",
		"customer", "account", "order", "store", "verification", "security", "confirmation":
		return true
	}
	return false
}

// comparesValues reports whether text compares numbers other than status codes, as in "expected
// 3 rows, got 404".
func comparesValues(text []byte) bool {
	compares := false
	var buf wordBuffer
	for field := range bytes.FieldsSeq(text) {
		switch string(buf.lower(bytes.Trim(field, ":,;()"))) {
		case "status", "http", "code":
			return false
		case "expected", "want", "wanted", "must", "should", "need", "needs",
			"max", "maximum", "min", "minimum", "most", "least":
			compares = true
		}
	}

	return compares
}

// isQuantity reports whether the text after a number makes it a quantity, as in "got 429 rows".
func isQuantity(after []byte) bool {
	rest := bytes.TrimLeft(after, " ")
	if len(rest) == 0 {
		return false
	}

	endsClause := strings.IndexByte(`.,;:!()[]{}<"'\`, rest[0]) >= 0 || bytes.HasPrefix(after, []byte(" - "))
	if endsClause {
		return false
	}

	n := 0
	for n < len(rest) && (isLetter(rest[n]) || rest[n] == '_') {
		n++
	}

	// These words continue a sentence about a status, as in "got 503 from the gateway".
	var buf wordBuffer
	switch string(buf.lower(rest[:n])) {
	case "from", "for", "after", "on", "at", "in", "while", "when", "with", "and", "but", "because",
		"instead", "again", "response", "status", "error":
		return false
	}

	isField := n < len(rest) && rest[n] == '='
	return !isField && !startsWithReason(rest)
}

// startsClause reports whether the text that follows before is the start of the error or of a clause.
func startsClause(before []byte) bool {
	n := len(before)
	if n == 0 {
		return true
	}

	followsOpening := strings.IndexByte(`(["`, before[n-1]) >= 0
	followsPunctuation := n > 1 && before[n-1] == ' ' && strings.IndexByte(":,;", before[n-2]) >= 0
	return followsOpening || followsPunctuation
}

// reasonPhrases holds the reason phrases of the HTTP error codes, such as "Service Unavailable".
var reasonPhrases = func() (all [][]byte) {
	for status := 400; status < 600; status++ {
		if reason := http.StatusText(status); reason != "" {
			all = append(all, []byte(reason))
		}
	}
	return all
}()

// startsWithReason reports whether text starts with a whole reason phrase, in any letter case.
func startsWithReason(text []byte) bool {
	return slices.ContainsFunc(reasonPhrases, func(reason []byte) bool {
		n := len(reason)
		return len(text) >= n && bytes.EqualFold(text[:n], reason) && (len(text) == n || !isLetter(text[n]))
	})
}

// isSeparator reports whether c can stand between a keyword and its value.
func isSeparator(c byte) bool {
	switch c {
	case ' ', ':', '=', '"', '\'', '\\', '(', '[':
		return true
	}
	return false
}

// wordBuffer holds a lowercase word without allocating. It is longer than every keyword.
type wordBuffer [16]byte

// lower returns word in lowercase, or nil if it is too long to be a keyword.
func (b *wordBuffer) lower(word []byte) []byte {
	if len(word) > len(b) {
		return nil
	}

	for i, c := range word {
		if isLetter(c) {
			c |= lowercaseBit
		}
		b[i] = c
	}

	return b[:len(word)]
}

// lastWord skips the separators at the end of text. It returns the preceding word in lowercase, and
// the text before that word.
func (b *wordBuffer) lastWord(text []byte) (word, rest []byte) {
	end := len(text)
	for end > 0 && isSeparator(text[end-1]) {
		end--
	}

	start := end
	for start > 0 && isLetter(text[start-1]) {
		start--
	}

	return b.lower(text[start:end]), text[:start]
}
