package messages

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

// This file reports on --payload-contains and --metadata, for the list commands and the bulk changes. A search uses no
// index. Package operator reads the payload and metadata of each row that passes the other filters, and compares them
// in this process.

// searcher follows the search of one command, and remembers how far it has come, so that an interrupted list command
// can tell the user where to continue.
//
// A nil searcher stands for a command without search flags. Commands use the same code with and without a search, so
// the methods that they call check for nil. explainStop, explainEmpty and describe require a searcher that is not nil.
type searcher struct {
	app     *cli.App
	boxName string
	query   search.Query
	search  *operator.Search

	// lastSeq is the number of the last row that the search has finished with. A list can continue after it without
	// missing a match.
	lastSeq int64
	// matchedSeqs holds the matches that a list command will print, so it has at most --limit entries. Bulk changes,
	// which can match millions of rows, leave it empty.
	matchedSeqs []int64
}

// newSearcher returns nil if q is empty.
func newSearcher(app *cli.App, b messageBox, box *operator.Box, q search.Query) *searcher {
	if !q.Active() {
		return nil
	}

	s := &searcher{app: app, boxName: b.name, query: q, search: box.NewSearch(q)}

	progress := app.NewProgress("searched")
	s.search.OnRead = func(row operator.Row) {
		s.lastSeq = row.Seq
		progress.Report(int64(s.search.Searched), unknownTotal)
	}

	return s
}

// operatorSearch returns the search for an order, or nil.
func (s *searcher) operatorSearch() *operator.Search {
	if s == nil {
		return nil
	}
	return s.search
}

// applyTo returns p with the search. It also records the matches: a command that fails prints no rows, so explainStop
// reports the recorded ones instead, and finishList uses them to recognize an empty result.
func (s *searcher) applyTo(p operator.Page) operator.Page {
	if s != nil {
		p.Search = s.search
		p.OnMatch = func(seq int64) { s.matchedSeqs = append(s.matchedSeqs, seq) }
	}
	return p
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
	if s.search.Searched == 0 {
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
		command := "watermill-inbox " + s.boxName + " list --state any"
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
	return pluralize(s.search.Searched, state+" "+s.boxName+" messages")
}
