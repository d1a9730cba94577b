package messages

import (
	"cmp"
	"context"
	"iter"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/optional"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/search"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

const (
	payloadFlag    = "payload-contains"
	metadataFlag   = "metadata"
	ignoreCaseFlag = "ignore-case"
)

// searchHelp ends the help of both lists.
const searchHelp = `

--payload-contains and --metadata search the stored messages that the state and the other filters
select. The text is literal, and the search is exact by default. With --ignore-case, both flags ignore
letter case, outer spaces and Unicode normalization; --error and the other filters stay exact.

A JSON payload also matches with its escapes decoded, and with or without a space after its colons.
Encrypted or compressed payloads cannot be searched.

A search uses no index. It reads messages until it has --limit matches, and reports its progress on
standard error. If you interrupt it, it reports its matches and the value of --after that continues it.`

// searchText holds each value that a search flag was given.
type searchText []string

func (*searchText) Type() string { return "string" }

// Set never fails, because the flag parser would quote the text in its error.
func (t *searchText) Set(text string) error {
	*t = append(*t, text)
	return nil
}

// String hides the text from the audit line.
func (t *searchText) String() string {
	if len(*t) == 0 {
		return ""
	}
	return "[hidden]"
}

// parse returns the text, or "" if the flag is not set.
func (t *searchText) parse(flag string) (string, error) {
	switch values := *t; {
	case len(values) == 0:
		return "", nil
	case len(values) > 1:
		return "", cli.Usagef("--%s is set %d times; set it once", flag, len(values))
	case values[0] == "": // an unset variable in a script would select everything
		return "", cli.Usagef("--%s is empty; set a value, or omit the flag", flag)
	case values[0] != cli.RemoveStray(values[0]):
		return "", cli.Usagef("--%s has a trailing carriage return or a byte order mark; save the script or list as plain UTF-8 with LF line endings",
			flag)
	default:
		return values[0], nil
	}
}

// IsSearchFlag reports whether a flag of cmd takes search text. The --metadata of edit does not.
func IsSearchFlag(cmd *cobra.Command, flag string) bool {
	return (flag == payloadFlag || flag == metadataFlag) && cmd.Flag(payloadFlag) != nil
}

// addSearchFlags defines the search flags. The query is valid when cmd runs.
func addSearchFlags(cmd *cobra.Command) *search.Query {
	var payload, metadata searchText
	cmd.Flags().Var(&payload, payloadFlag,
		"filter by literal text in the payload; case-sensitive unless --ignore-case is set")
	cmd.Flags().Var(&metadata, metadataFlag, "filter by a whole metadata entry, as KEY=VALUE")
	var q search.Query
	cmd.Flags().BoolVar(&q.IgnoreCase, ignoreCaseFlag, false,
		"make --payload-contains and --metadata ignore letter case, outer spaces and Unicode normalization")

	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		q.Payload, err = payload.parse(payloadFlag)
		if err != nil {
			return err
		}

		q.Metadata, err = metadata.parse(metadataFlag)
		if err != nil {
			return err
		}

		if q.IgnoreCase && !q.Active() {
			return cli.Usagef("--%s applies only to --%s and --%s; add one of them, or omit the flag",
				ignoreCaseFlag, payloadFlag, metadataFlag)
		}

		if err := q.Validate("--"+payloadFlag, "--"+metadataFlag); err != nil {
			return cli.Usagef("%w", err)
		}

		return nil
	}

	return &q
}

// searchKind names the kind of search that the flags of cmd select.
func searchKind(cmd *cobra.Command) string {
	ignoreCase, _ := cmd.Flags().GetBool(ignoreCaseFlag) // defined with the search flags
	return search.Query{IgnoreCase: ignoreCase}.Kind()
}

// searcher applies a query to rows in order of their numbers. A nil searcher matches every row.
type searcher struct {
	app      *cli.App
	box      optional.Box
	query    search.Query
	matcher  *search.Matcher
	reader   *search.Reader
	progress *cli.Progress

	searched int
	last     int64   // the number of the last searched row
	listed   []int64 // the matches of a list, which has at most one page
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
func matching[Row any](ctx context.Context, s *searcher, page []Row, seq func(Row) int64) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		if s == nil {
			for _, row := range page {
				if !yield(row, nil) {
					break
				}
			}
			return
		}

		// The reader yields one message for each row, in order.
		i := 0
		for m, err := range s.reader.Messages(ctx, convert(page, seq)) {
			row := page[i]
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
			s.last = seq(row)
			s.progress.Report(int64(s.searched), 0)
		}
	}
}

// listMatches returns the first limit matches after the number after. list returns the first limit
// candidates after a number, and fewer only at the end.
func listMatches[Row any](ctx context.Context, s *searcher, after int64, limit int, seq func(Row) int64,
	list func(after int64, limit int) ([]Row, error),
) (rows []Row, _ error) {
	if s == nil {
		return list(after, limit)
	}

	for {
		page, err := list(after, outboxstore.MaxPage)
		if err != nil {
			return nil, err
		}

		for row, err := range matching(ctx, s, page, seq) {
			if err != nil {
				return nil, err
			}

			s.addListed(seq(row))
			rows = append(rows, row)
			if len(rows) == limit {
				return rows, nil
			}
		}

		if len(page) < outboxstore.MaxPage {
			return rows, nil
		}

		after = seq(page[len(page)-1])
	}
}

// addListed records a row of the list's result, for explainList.
func (s *searcher) addListed(seq int64) {
	if s != nil {
		s.listed = append(s.listed, seq)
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

	s.noteExact()
	if len(s.listed) == 0 {
		s.explainEmpty(state)
	}

	return nil
}

// explainStop reports the matches of a search that has failed or was interrupted, and how to continue it.
func (s *searcher) explainStop(state string) {
	if s.searched == 0 {
		return
	}

	s.noteExact()
	numbers := strings.Join(convert(s.listed, func(seq int64) string { return strconv.FormatInt(seq, 10) }), ", ")
	s.app.Notef("The search stopped after %s. Numbers of the matches so far: %s. To continue, add --after %d",
		s.describe(state), cmp.Or(numbers, "none"), s.last)
}

// noteExact offers --ignore-case after an exact search. A search with matches can also have missed some.
func (s *searcher) noteExact() {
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
