package operator

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// A Cursor is the position in a list after which the next page starts. Most lists are ordered by time and message
// number, and use At and Seq. The rows of deduplication records and failure records are ordered by time, consumer and
// message ID instead, and Seq is then 0.
//
// Some lists consist of several scans, which run one after another. scanIndex says which of them the position is in.
type Cursor struct {
	At           time.Time
	Seq          int64
	consumer, id string
	scanIndex    int // which scan to continue, if the list has several; see chainScans
}

// IsZero reports whether the cursor is unset. A scan that gets such a cursor starts at the beginning
// of its list. A scan that returns one has reached the end.
func (p Cursor) IsZero() bool { return p == Cursor{} }

// String encodes the cursor for a URL or a form. The form is MICROS.SEQ or, without a message number,
// MICROS.0:CONSUMER:ID. MICROS is the Unix time in microseconds. If scanIndex is not 0, the text has the prefix
// pINDEX-, as in "p1-". The consumer and the ID are escaped, because they can contain colons.
func (p Cursor) String() string {
	// p is a copy, so clearing its scanIndex only makes the recursive call format the remaining fields.
	if index := p.scanIndex; index != 0 {
		p.scanIndex = 0
		return fmt.Sprintf("p%d-%s", index, p.String())
	}
	if p.Seq != 0 {
		return fmt.Sprintf("%d.%d", p.At.UnixMicro(), p.Seq)
	}
	return fmt.Sprintf("%d.0:%s:%s", p.At.UnixMicro(), url.QueryEscape(p.consumer), url.QueryEscape(p.id))
}

var errInvalidCursor = errors.New("invalid position in a list")

// ParseCursor is the inverse of [Cursor.String]. It returns the zero cursor for empty text.
func ParseCursor(text string) (p Cursor, err error) {
	if text == "" {
		return Cursor{}, nil
	}

	if rest, hasIndex := strings.CutPrefix(text, "p"); hasIndex {
		var index string
		index, text, _ = strings.Cut(rest, "-")
		p.scanIndex, err = strconv.Atoi(index)
		if err != nil {
			return p, errInvalidCursor
		}
	}

	position, names, _ := strings.Cut(text, ":")
	at, seq, _ := strings.Cut(position, ".")
	consumer, id, _ := strings.Cut(names, ":")

	micros, err := strconv.ParseInt(at, 10, 64)
	if err != nil {
		return p, errInvalidCursor
	}
	p.At = time.UnixMicro(micros).UTC()

	// The text comes from a URL, and its values become query arguments. Reject a time or a name that a database
	// might reject, so that the user gets a validation error instead of a database error.
	if year := p.At.Year(); year < 1 || year > 9999 {
		return p, errInvalidCursor
	}

	p.Seq, err = strconv.ParseInt(seq, 10, 64)
	if err != nil {
		return p, errInvalidCursor
	}

	p.consumer, err = url.QueryUnescape(consumer)
	if err != nil {
		return p, errInvalidCursor
	}
	p.id, err = url.QueryUnescape(id)
	if err != nil {
		return p, errInvalidCursor
	}
	if inbox.TextFault(p.consumer, inbox.MaxID) != "" || inbox.TextFault(p.id, inbox.MaxID) != "" {
		return p, errInvalidCursor
	}

	return p, nil
}
