package messages

import (
	"cmp"
	"context"
	"iter"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/search"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file applies --payload-contains and --metadata, for the list commands and the bulk changes. A search uses no
// index. The command first selects candidates, which are the rows that pass its other filters. The search then reads
// the payload and metadata of each candidate, and compares them in this process.
//
// A row's seq is what users know as the message number. A list command prints at most --limit matches, but it may
// have to read many batches of candidates to find them.

// searcher runs the search of one command, and remembers how far it has come, so that an interrupted list command
// can tell the user where to continue. It must get its candidates in ascending order of seq.
//
// A nil searcher stands for a command without search flags, and matches every row. Commands use the same code with
// and without a search, so the functions that they call check for nil. explainStop, explainEmpty and describe
// require a searcher that is not nil.
type searcher struct {
	app      *cli.App
	box      storage.Box
	query    search.Query
	matcher  *search.Matcher
	reader   *search.Reader
	progress *cli.Progress

	// searched counts the candidates that matchingRows has finished with, whether or not they matched.
	searched int
	// lastSeq is the seq of the last such candidate. A search can continue after it without missing a match.
	lastSeq int64
	// matchedSeqs holds the matches that a list command will print, so it has at most --limit entries. Bulk changes,
	// which can match millions of rows, leave it empty.
	matchedSeqs []int64
}

// newSearcher returns nil if q is empty.
func newSearcher(app *cli.App, db *database.DB, box storage.Box, q search.Query) *searcher {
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

// matchingRows yields the candidates that match the search, or all of them if s is nil. seqOf returns a row's seq. An
// error ends the sequence.
//
// After each candidate, matchingRows updates s.searched and s.lastSeq, and reports the progress on standard error. For
// a match, that happens only when the caller's loop asks for the next row. If the caller fails while it handles a
// match, s.lastSeq is therefore still before that row, and a continued search finds the row again.
func matchingRows[Row any](ctx context.Context, s *searcher, candidates []Row, seqOf func(Row) int64) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		if s == nil {
			for _, row := range candidates {
				if !yield(row, nil) {
					break
				}
			}
			return
		}

		// The reader yields exactly one message for each seq, in the same order, even if the row was deleted
		// meanwhile. The message m therefore belongs to candidates[i].
		i := 0
		for m, err := range s.reader.Messages(ctx, mapSlice(candidates, seqOf)) {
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
			s.progress.Report(int64(s.searched), unknownTotal)
		}
	}
}

// listMatches returns the rows that a list command prints: the first limit matches whose seq is greater than
// afterSeq. It also records them in s.
//
// readCandidates must return the next limit candidates after afterSeq in ascending order. It may return fewer only
// if there are no more, because a short result ends the search.
func listMatches[Row any](ctx context.Context, s *searcher, afterSeq int64, limit int, seqOf func(Row) int64,
	readCandidates func(afterSeq int64, limit int) ([]Row, error),
) (rows []Row, _ error) {
	if s == nil {
		return readCandidates(afterSeq, limit)
	}

	for {
		// Few candidates may match, so read as many as the stores allow, regardless of limit.
		candidates, err := readCandidates(afterSeq, outboxstore.MaxPage)
		if err != nil {
			return nil, err
		}

		for row, err := range matchingRows(ctx, s, candidates, seqOf) {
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

// recordMatch records a row that a list command will print. A command that fails prints no rows, so explainStop
// reports the recorded ones instead. finishList also uses them to recognize an empty result.
func (s *searcher) recordMatch(seq int64) {
	if s != nil {
		s.matchedSeqs = append(s.matchedSeqs, seq)
	}
}

// finishList ends a list command: it prints the notes about the search, and returns the command's error. state is
// the value of --state, and err is the error with which the command has failed, if any.
//
// If an interrupt has canceled ctx during a failed search, it returns the context's error instead of err.
func (s *searcher) finishList(ctx context.Context, state string, err error) error {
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
	// There is no position to continue from yet.
	if s.searched == 0 {
		return
	}

	s.suggestIgnoreCase()
	numbers := strings.Join(mapSlice(s.matchedSeqs, func(seq int64) string { return strconv.FormatInt(seq, 10) }), ", ")
	s.app.Notef("The search stopped after %s. Numbers of the matches so far: %s. To continue, add --after %d",
		s.describe(state), cmp.Or(numbers, "none"), s.lastSeq)
}

// suggestIgnoreCase tells the user about --ignore-case, unless that flag is set or there is no search. It does so
// even if the search had matches: other messages may have the same text in another letter case, and the user could
// mistake the matches for all of them.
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

// describe returns the number of searched messages as a text such as "3 dead inbox messages".
func (s *searcher) describe(state string) string {
	if state == stateAny {
		state = "stored"
	}
	return pluralize(s.searched, state+" "+string(s.box)+" messages")
}
