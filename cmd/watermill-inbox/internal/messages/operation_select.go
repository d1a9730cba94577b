package messages

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// selectedRows summarizes the rows that an operation has selected. It stores only the number of each
// eligible row, because a filter can match millions.
type selectedRows struct {
	// asked counts the eligible and the skipped rows.
	asked        int
	eligibleSeqs []int64 // the eligible rows, in ascending order
	eligible     stateTally
	neverFailed  stateTally      // the eligible rows that have not failed
	risky        riskTally       // the eligible rows whose replay may repeat an effect
	consumers    map[string]bool // of the eligible rows

	skipped      skippedRows
	skippedRisky riskTally // the rows that a replay by filter leaves out for their risks; not part of asked
}

// selectRows tallies the rows that order selects, and reports its progress.
func selectRows(ctx context.Context, app *cli.App, order operator.Order) (*selectedRows, error) {
	s := &selectedRows{skipped: skippedRows{limit: maxListedNumbers}, consumers: map[string]bool{}}

	// The report names each skipped row that the user has named.
	if len(order.Seqs) > 0 {
		s.skipped.limit = len(order.Seqs)
	}

	progress := app.NewProgress("found")
	seqs, err := order.Select(ctx, func(row operator.Row, verdict operator.Verdict) {
		s.add(order, row, verdict)
		progress.Report(int64(s.asked), unknownTotal)
	})
	s.eligibleSeqs = seqs

	return s, err
}

// add counts row according to its verdict.
func (s *selectedRows) add(order operator.Order, row operator.Row, verdict operator.Verdict) {
	switch verdict {
	case operator.SkippedRisk:
		s.skippedRisky.add(row, order.ReasonsToSkip(row))

	case operator.Ineligible:
		s.asked++
		s.skipped.add(row)

	case operator.Eligible:
		s.asked++
		s.eligible.add(row)
		s.risky.add(row, order.Risks(row))
		s.consumers[row.Consumer()] = true

		if !row.HasFailed() {
			s.neverFailed.add(row)
		}
	}
}

// skippedRows holds the first rows that an operation does not apply to, and counts the others.
type skippedRows struct {
	limit          int
	reportedSingly []operator.Row
	countedOnly    stateTally
}

// add stores row in s.reportedSingly. Once that holds s.limit rows, add counts row in s.countedOnly instead.
func (s *skippedRows) add(row operator.Row) {
	if len(s.reportedSingly) < s.limit {
		s.reportedSingly = append(s.reportedSingly, row)
	} else {
		s.countedOnly.add(row)
	}
}

// stateTally counts rows by state, and remembers the first maxListedNumbers numbers, for a prompt or a report.
type stateTally struct {
	total   int
	states  []string // in order of appearance
	counts  map[string]int
	numbers []string // of the first rows
}

func (t *stateTally) add(row operator.Row) {
	t.total++
	if t.total == 1 {
		t.counts = map[string]int{}
	}

	state := row.StateName()
	t.counts[state]++
	if t.counts[state] == 1 {
		t.states = append(t.states, state)
	}
	if t.total <= maxListedNumbers {
		t.numbers = append(t.numbers, strconv.FormatInt(row.Seq, 10))
	}
}

// describe returns a text such as "1 scheduled and 2 retrying messages (numbers 4, 7, 9)".
func (t *stateTally) describe() string {
	states := mapSlice(t.states, func(state string) string { return fmt.Sprintf("%d %s", t.counts[state], state) })
	format := "%s messages (numbers %s)"
	list := strings.Join(t.numbers, ", ")
	switch {
	case t.total == 1:
		format = "%s message (number %s)"
	case t.total > maxListedNumbers:
		list += fmt.Sprintf(" and %d more", t.total-maxListedNumbers)
	}

	return fmt.Sprintf(format, strings.Join(states, " and "), list)
}
