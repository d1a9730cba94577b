package operator

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

// A search filters a list by payload or metadata. It has no index, so [Box.Scan] lists rows in steps, and the search
// reads and compares their contents. The methods that Scan calls accept a nil search, so that it needs no separate path
// for a list without one.

const (
	// maxSearchRows and maxSearchBytes limit a search that has a deadline.
	maxSearchRows  = 50_000
	maxSearchBytes = 64 << 20
	// SearchStep is the most rows that a search lists before it reads their contents.
	SearchStep = 1_000
	// searchStepWithMetadata replaces SearchStep for the scans by number. Their lists return each row's metadata, so
	// a row takes more memory.
	searchStepWithMetadata = 250
)

// A Search compares payloads and metadata for one request or command. Use it outside a transaction, so that its
// functions do not hold a connection.
type Search struct {
	Budget

	// Payload, if set, returns the text to compare instead of the stored payload. If it fails, the message does not
	// match, and counts as Unreadable.
	Payload    func(search.Message) ([]byte, error)
	Unreadable int

	// OnMatch, if set, gets each matching message, and the payload that was compared.
	OnMatch func(m search.Message, payload []byte)
	// OnRead, if set, gets each row after it was compared, whether or not it matched.
	OnRead func(Row)

	box     *Box
	query   search.Query
	matcher *search.Matcher
}

// NewSearch returns a search for q without limits, or nil if q is empty.
func (b *Box) NewSearch(q search.Query) *Search {
	if !q.Active() {
		return nil
	}
	return &Search{box: b, query: q, matcher: q.Matcher()}
}

// hasLimits reports whether there is a search, and it stops at a limit.
func (s *Search) hasLimits() bool { return s != nil && !s.Deadline.IsZero() }

// hasReachedLimit reports whether the request must not start another step.
func (s *Search) hasReachedLimit() bool { return s != nil && s.IsSpent() }

// reserveRows returns the number of rows that the next step may scan; see [Budget.TakeRows].
func (s *Search) reserveRows(rows int) int {
	if !s.hasLimits() {
		return rows
	}
	return s.TakeRows(rows)
}

// addMetadataBytes counts metadata that a list has read toward the byte limit.
func (s *Search) addMetadataBytes(metadata map[string]string) {
	if s != nil {
		for key, value := range metadata {
			s.bytesRead += len(key) + len(value)
		}
	}
}

// keepMatches reads the contents of rows, the result of one step, and returns the rows that match. It modifies rows.
// [Budget.ReadContents] explains end and the returned cursor.
func (s *Search) keepMatches(ctx context.Context, rows []Row, end Cursor) (matches []Row, _ Cursor, _ error) {
	if s == nil {
		return rows, end, nil
	}

	// A message without a number is not stored, so it has no content to search.
	rows = slices.DeleteFunc(rows, func(r Row) bool { return r.Seq == 0 })

	end, err := s.ReadContents(ctx, s.box, rows, end, func(r Row, m search.Message) {
		payload, found := s.matches(m)
		if found {
			matches = append(matches, r)
		}
		if found && s.OnMatch != nil {
			s.OnMatch(m, payload)
		}
		if s.OnRead != nil {
			s.OnRead(r)
		}
	})
	if err != nil {
		return nil, Cursor{}, err
	}

	return matches, end, nil
}

// matches reports whether m matches the search, and returns the payload that it compared.
func (s *Search) matches(m search.Message) (payload []byte, found bool) {
	if !s.matcher.MatchesMetadata(m) {
		return nil, false
	}
	if s.query.Payload == "" {
		return nil, true
	}
	if s.Payload == nil {
		return m.Payload, s.matcher.MatchesPayload(m.Payload)
	}

	payload, err := s.Payload(m)
	if err != nil {
		s.Unreadable++
		return nil, false
	}

	return payload, s.matcher.MatchesPayload(payload)
}

// A Budget counts what a search has read. If it has a deadline, it also stops the search at a limit of rows, bytes or
// time, at a position from which the user can continue.
type Budget struct {
	Deadline time.Time
	Searched int // messages whose content was read

	rowsScanned, bytesRead int
}

// TakeRows returns the number of rows that the next step may scan, which is at most rows, and counts them toward
// the row limit. The result is at least 1, so that every step advances.
func (b *Budget) TakeRows(rows int) int {
	rows = max(1, min(rows, SearchStep, maxSearchRows-b.rowsScanned))
	b.rowsScanned += rows
	return rows
}

// IsSpent reports whether the request must not start another step.
func (b *Budget) IsSpent() bool { return b.rowsScanned >= maxSearchRows || b.isOutOfBytesOrTime() }

// isOutOfBytesOrTime reports whether the request must not read another message.
func (b *Budget) isOutOfBytesOrTime() bool {
	if b.Deadline.IsZero() {
		return false
	}
	return b.bytesRead >= maxSearchBytes || time.Now().After(b.Deadline)
}

// ReadContents reads the contents of rows, the stored messages of one step, and calls visit for each. It reads at
// least one message, so every request advances.
//
// end is the cursor after the step, and is returned if all rows were read. If a limit or a timeout stops the reading
// earlier, the returned cursor follows the last message that was read.
func (b *Budget) ReadContents(
	ctx context.Context, box *Box, rows []Row, end Cursor, visit func(Row, search.Message),
) (Cursor, error) {
	read := 0

	// The loop relies on one result for each number, in the order of the rows, so that m belongs to rows[read].
	for m, err := range box.contents.Messages(ctx, numbersOf(rows)) {
		// After a timeout, the next request continues behind the last message that was read.
		if read > 0 && !b.Deadline.IsZero() && timedOut(ctx, err) {
			return rows[read-1].Cursor(), nil
		}
		if err != nil {
			return Cursor{}, err
		}

		b.Searched++
		b.bytesRead += len(m.Payload) + len(m.Metadata)
		visit(rows[read], m)

		read++
		if read < len(rows) && b.isOutOfBytesOrTime() {
			return rows[read-1].Cursor(), nil
		}
	}

	return end, nil
}

// timedOut reports whether a query failed because the deadline of ctx expired. It checks ctx instead of err, because
// drivers report an interrupted query with different errors.
func timedOut(ctx context.Context, err error) bool {
	return err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
}
