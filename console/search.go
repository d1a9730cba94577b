package console

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/search"
)

// A search filters a list by payload or metadata. The list's query cannot do that, so scanInSteps (scans.go) lists rows
// in steps, and the searcher reads and compares their contents. Each request stops at a limit of rows, bytes or
// time, and returns a cursor from which the user can continue. The methods that scanInSteps calls accept a nil
// searcher, so that it needs no separate path for a list without a search.

const (
	// maxSearchRows and maxSearchBytes limit the search of one request.
	maxSearchRows  = 50_000
	maxSearchBytes = 64 << 20
	// searchStep is the most rows that a search lists before it reads their contents.
	searchStep = 1_000
	// searchStepWithMetadata replaces searchStep for the scans by number (scans_by_number.go). Their lists return
	// each row's metadata, so a row takes more memory.
	searchStepWithMetadata = 250
)

// searcher applies the payload and metadata filters during one request, and enforces its limits.
// It is nil if the request has neither filter. Use it outside a transaction, so that Config.Payload
// does not hold a connection.
type searcher struct {
	query            search.Query
	matcher          *search.Matcher
	reader           *search.Reader
	displayedPayload func(messageDetail) (string, error) // calls Config.Payload; nil if that is not set
	deadline         time.Time

	rowsScanned, bytesRead int // scanned so far
	excerptsLeft           int // how many further matches get a row.Match, which only a displayed row needs

	// The page's template shows these counts in a note about the search.
	Searched   int // messages whose content was read
	Unreadable int // messages for which Config.Payload panicked
}

// newSearcher returns a searcher for the payload and metadata filters of f, or nil if f has neither. The searcher stops
// once timeLimit has passed. It sets row.Match, the excerpt that a page shows, only in the first maxExcerpts matches.
func newSearcher(c *console, b *box, f filter, timeLimit time.Duration, maxExcerpts int) *searcher {
	if !f.Search.Active() {
		return nil
	}

	s := &searcher{
		query:        f.Search,
		matcher:      f.Search.Matcher(),
		reader:       b.contentReader,
		deadline:     time.Now().Add(timeLimit),
		excerptsLeft: maxExcerpts,
	}
	if c.cfg.Payload != nil {
		s.displayedPayload = c.callPayloadFunc
	}
	return s
}

// reserveRows returns the number of rows that the next step may scan, which is at most rows, and counts them toward
// the request's row limit.
//
// The result is at least 1, so that every step advances. Without a search, it is rows.
func (s *searcher) reserveRows(rows int) int {
	if s != nil {
		rows = max(1, min(rows, searchStep, maxSearchRows-s.rowsScanned))
		s.rowsScanned += rows
	}
	return rows
}

// addMetadataBytes counts metadata that a list has read toward the byte limit.
func (s *searcher) addMetadataBytes(metadata map[string]string) {
	if s != nil {
		for key, value := range metadata {
			s.bytesRead += len(key) + len(value)
		}
	}
}

// hasReachedLimit reports whether the request must not start another step.
func (s *searcher) hasReachedLimit() bool {
	return s != nil && (s.rowsScanned >= maxSearchRows || s.isOutOfBytesOrTime())
}

// isOutOfBytesOrTime reports whether the request must not read another message.
func (s *searcher) isOutOfBytesOrTime() bool {
	return s.bytesRead >= maxSearchBytes || time.Now().After(s.deadline)
}

// keepMatches reads the contents of rows, the result of one step, and returns the rows that match. It modifies rows,
// and updates the searcher's counts. It reads at least one message, so every request advances.
//
// end is the cursor after the step, and is returned if all rows were read. If a limit or a timeout stops the reading
// earlier, the returned cursor follows the last message that was read.
func (s *searcher) keepMatches(ctx context.Context, rows []row, end cursor) (matches []row, _ cursor, _ error) {
	if s == nil {
		return rows, end, nil
	}

	// A message without a number is not stored, so it has no content to search.
	rows = slices.DeleteFunc(rows, func(r row) bool { return r.Seq == 0 })
	seqs := make([]int64, len(rows))
	for i, r := range rows {
		seqs[i] = r.Seq
	}

	read := 0

	// The loop relies on one result for each number, in the order of seqs, so that m belongs to rows[read].
	for m, err := range s.reader.Messages(ctx, seqs) {
		// After a timeout, the next request continues behind the last message that was read.
		if read > 0 && timedOut(ctx, err) {
			end = rows[read-1].cursor()
			break
		}
		if err != nil {
			return nil, cursor{}, err
		}

		if payload, found := s.matches(m); found {
			if s.excerptsLeft > 0 {
				s.excerptsLeft--
				rows[read].Match = newMatchExcerpt(s.matcher.Locate(payload), s.matcher.Entry(m))
			}
			matches = append(matches, rows[read])
		}

		s.bytesRead += len(m.Payload) + len(m.Metadata)
		read++
		if read < len(rows) && s.isOutOfBytesOrTime() {
			end = rows[read-1].cursor()
			break
		}
	}

	s.Searched += read
	return matches, end, nil
}

// matches reports whether m matches the search, and returns the payload that it compared. With
// Config.Payload, it compares that function's result, so redacted text never matches.
//
// If Config.Payload panics, the message does not match, and s.Unreadable is incremented.
func (s *searcher) matches(m search.Message) (payload []byte, found bool) {
	if !s.matcher.MatchesMetadata(m) {
		return nil, false
	}

	if s.displayedPayload != nil && s.query.Payload != "" && len(m.Payload) > 0 { // an erased message has no payload
		text, err := s.displayedPayload(messageDetail{
			row:     row{Row: m.Row},
			Details: msgrow.Details{Metadata: m.Metadata, Payload: m.Payload},
		})
		if err != nil {
			s.Unreadable++
			return nil, false
		}
		m.Payload = []byte(text)
	}

	return m.Payload, s.matcher.MatchesPayload(m.Payload)
}

// Caveat returns the note that a list shows if the search found nothing. It says why an existing message may not
// match.
func (s *searcher) Caveat() string {
	if s.displayedPayload != nil {
		return s.query.Caveat() + " This console searches payloads as it displays them, so decoded text can match, and redacted text cannot."
	}
	return s.query.Caveat()
}
