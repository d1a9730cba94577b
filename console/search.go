package console

import (
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

// searcher is the search of payloads and metadata during one request, with the excerpts that the page shows. It is nil
// if the request has neither filter. Use it outside a transaction, so that Config.Payload does not hold a connection.
type searcher struct {
	*operator.Search

	console  *console
	query    search.Query
	excerpts map[int64]*matchExcerpt // by message number
}

// newSearcher returns a searcher for the payload and metadata filters of f, or nil if f has neither. The searcher stops
// once timeLimit has passed. It prepares excerpts only for the first maxExcerpts matches.
func newSearcher(c *console, b *box, f filter, timeLimit time.Duration, maxExcerpts int) *searcher {
	if !f.Search.Active() {
		return nil
	}

	s := &searcher{Search: b.NewSearch(f.Search), console: c, query: f.Search, excerpts: map[int64]*matchExcerpt{}}
	s.Deadline = time.Now().Add(timeLimit)
	s.Payload = c.searchablePayload

	matcher := f.Search.Matcher()
	s.OnMatch = func(m search.Message, payload []byte) {
		if len(s.excerpts) < maxExcerpts {
			s.excerpts[m.Seq] = newMatchExcerpt(matcher.Locate(payload), matcher.Entry(m))
		}
	}

	return s
}

// forOperator returns the search that package operator runs, or nil if s is nil.
func (s *searcher) forOperator() *operator.Search {
	if s == nil {
		return nil
	}
	return s.Search
}

// withExcerpts returns the rows that a page shows for found. s may be nil.
func (s *searcher) withExcerpts(found []operator.Row) []row {
	rows := make([]row, len(found))
	for i, r := range found {
		rows[i].Row = r
		if s != nil {
			rows[i].Match = s.excerpts[r.Seq]
		}
	}
	return rows
}

// Caveat returns the note that a list shows if the search found nothing.
func (s *searcher) Caveat() string { return s.console.searchCaveat(s.query) }

// searchablePayload returns the payload that a search compares. With Config.Payload, that is the function's result, so
// redacted text never matches. The error reports a panic of that function.
func (c *console) searchablePayload(m search.Message) ([]byte, error) {
	if c.cfg.Payload == nil || len(m.Payload) == 0 { // an erased message has no payload
		return m.Payload, nil
	}

	text, err := c.callPayloadFunc(messageDetail{
		Row:      operator.Row{Row: m.Row},
		Metadata: m.Metadata, Payload: m.Payload,
	})
	if err != nil {
		return nil, err
	}

	return []byte(text), nil
}

// searchCaveat says why an existing message may not match q.
func (c *console) searchCaveat(q search.Query) string {
	if c.cfg.Payload != nil {
		return q.Caveat() + " This console searches payloads as it displays them, so decoded text can match, and redacted text cannot."
	}
	return q.Caveat()
}
