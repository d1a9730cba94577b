package messages

// This file applies --payload-contains and --metadata. A search uses no index: it reads each message
// that the other filters select, and compares it in this process.

import (
	"cmp"
	"context"
	"iter"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/search"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// searcher applies a query to rows in order of their numbers. A nil searcher matches every row.
type searcher struct {
	app      *cli.App
	box      optional.Box
	query    search.Query
	matcher  *search.Matcher
	reader   *search.Reader
	progress *cli.Progress

	searched    int
	lastSeq     int64   // the number of the last searched row
	matchedSeqs []int64 // the matches of a list, which has at most one page
}

// newSearcher returns nil if q is empty.
func newSearcher(app *cli.App, db *database.DB, box optional.Box, q search.Query) *searcher {
	if !q.Active() {
		return nil
	}
	return &searcher{
		app:      app,
		box:      box,
		query:    q,
		matcher:  q.Matcher(),
		reader:   search.NewReader(db.UnitOfWork, box),
		progress: app.NewProgress("searched"),
	}
}

// matching yields the rows of page that match. seq returns a row's number. An error ends the sequence.
func matching[Row any](ctx context.Context, s *searcher, candidates []Row, seqOf func(Row) int64) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		if s == nil {
			for _, row := range candidates {
				if !yield(row, nil) {
					break
				}
			}
			return
		}

		// The reader yields one message for each row, in order.
		i := 0
		for m, err := range s.reader.Messages(ctx, convert(candidates, seqOf)) {
			row := candidates[i]
			if err != nil {
				yield(row, err)
				return
			}

			matches := s.matcher.MatchesMetadata(m) && s.matcher.MatchesPayload(m.Payload)
			if matches && !yield(row, nil) {
				return
			}

			i++
			s.searched++
			s.lastSeq = seqOf(row)
			s.progress.Report(int64(s.searched), 0)
		}
	}
}

// listMatches returns the first limit matches after the number after. list returns the first limit
// candidates after a number, and fewer only at the end.
func listMatches[Row any](ctx context.Context, s *searcher, afterSeq int64, limit int, seqOf func(Row) int64,
	readCandidates func(afterSeq int64, limit int) ([]Row, error),
) (rows []Row, _ error) {
	if s == nil {
		return readCandidates(afterSeq, limit)
	}

	for {
		candidates, err := readCandidates(afterSeq, outboxstore.MaxPage)
		if err != nil {
			return nil, err
		}

		for row, err := range matching(ctx, s, candidates, seqOf) {
			if err != nil {
				return nil, err
			}

			s.recordMatch(seqOf(row))
			rows = append(rows, row)
			if len(rows) == limit {
				return rows, nil
			}
		}

		if len(candidates) < outboxstore.MaxPage {
			return rows, nil
		}

		afterSeq = seqOf(candidates[len(candidates)-1])
	}
}

// recordMatch records a row of the list's result, for explainList.
func (s *searcher) recordMatch(seq int64) {
	if s != nil {
		s.matchedSeqs = append(s.matchedSeqs, seq)
	}
}

// explainList explains the result of a list, which may have failed with err, and returns the command's error.
func (s *searcher) explainList(ctx context.Context, state string, err error) error {
	if s == nil {
		return err
	}

	if err != nil {
		s.explainStop(state)
		return preferInterrupt(ctx, err)
	}

	s.suggestIgnoreCase()
	if len(s.matchedSeqs) == 0 {
		s.explainEmpty(state)
	}

	return nil
}

// explainStop reports the matches of a search that has failed or was interrupted, and how to continue it.
func (s *searcher) explainStop(state string) {
	if s.searched == 0 {
		return
	}

	s.suggestIgnoreCase()
	numbers := strings.Join(convert(s.matchedSeqs, func(seq int64) string { return strconv.FormatInt(seq, 10) }), ", ")
	s.app.Notef("The search stopped after %s. Numbers of the matches so far: %s. To continue, add --after %d",
		s.describe(state), cmp.Or(numbers, "none"), s.lastSeq)
}

// suggestIgnoreCase offers --ignore-case after an exact search. A search with matches can also have missed some.
func (s *searcher) suggestIgnoreCase() {
	if s != nil && !s.query.IgnoreCase {
		s.app.Notef("The search was exact. To ignore letter case, outer spaces and Unicode normalization, add --%s",
			ignoreCaseFlag)
	}
}

// explainEmpty reports the extent and the limits of a search without a match.
func (s *searcher) explainEmpty(state string) {
	s.app.Notef("Searched %s and found no match.", s.describe(state))

	if state != stateAny {
		command := "watermill-inbox " + string(s.box) + " list --state any"
		if s.query.IgnoreCase {
			command += " --" + ignoreCaseFlag
		}
		s.app.Notef("To search every state, run %q with the same search flags.", command)
	}

	s.app.Notef("%s", s.query.Caveat())
}

// describe returns a text such as "3 dead inbox messages".
func (s *searcher) describe(state string) string {
	if state == stateAny {
		state = "stored"
	}
	return pluralize(s.searched, state+" "+string(s.box)+" messages")
}
