package messages

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
)

// This file reads the rows of a bulk change (an operation) before the prompt, and finds the rows that stayed
// unchanged afterward. A selected row is eligible if the operation applies to its state, and skipped otherwise. A
// row's seq is its message number. A "reused-" row holds a payload that arrived with the ID of another message, so
// its replay may repeat that message's effect.

// maxReadSingly is the number of rows up to which an operation reads each row with its own queries. With more rows,
// it first looks for them in the pages of its list, which takes far fewer queries.
const maxReadSingly = 100

// selectedRows summarizes the rows that an operation has selected. It stores only the number of each
// eligible row, because a filter can match millions.
type selectedRows struct {
	// asked counts the eligible and the skipped rows.
	asked        int
	eligibleSeqs []int64 // the eligible rows, in ascending order
	eligible     stateTally
	neverFailed  stateTally // the eligible rows that have not failed
	skipped      skippedRows
	reused       []rowStatus     // the "reused-" rows, if the operation has requiresNumberForReused
	consumers    map[string]bool // of the eligible rows
}

// selectRows reads the rows with the numbers seqs or, if seqs is empty, those that match the filter.
func selectRows(ctx context.Context, app *cli.App, o operation, seqs []int64) (*selectedRows, error) {
	s := &selectedRows{skipped: skippedRows{limit: maxListedNumbers}, consumers: map[string]bool{}}
	progress := app.NewProgress("found")

	if len(seqs) > 0 {
		return s, s.addNumbered(ctx, o, seqs, progress)
	}
	return s, s.addMatching(ctx, o, progress)
}

// addNumbered adds the rows that the user named. It raises the limit of s.skipped, so that the report names each
// skipped row. A "reused-" row is selected, and, if the operation has requiresNumberForReused, added to s.reused for a
// warning.
func (s *selectedRows) addNumbered(ctx context.Context, o operation, seqs []int64, progress *cli.Progress) error {
	s.skipped.limit = len(seqs)

	return o.readNumbered(ctx, seqs, func(row rowStatus) {
		if o.requiresNumberForReused && row.reused && o.isEligible(row) {
			s.reused = append(s.reused, row)
		}
		s.add(o, row)
		progress.Report(int64(s.asked), unknownTotal)
	})
}

// addMatching adds the rows that match the filters and the search. If the operation has requiresNumberForReused, a
// "reused-" row is only added to s.reused, because the user must choose it by number.
func (s *selectedRows) addMatching(ctx context.Context, o operation, progress *cli.Progress) error {
	var after int64
	for {
		page, err := o.listPage(ctx, after)
		if err != nil {
			return err
		}
		if len(page) == 0 {
			return nil
		}
		after = page[len(page)-1].seq

		// With --failed, a row that has never failed does not match the filters, so it is not reported as skipped.
		if o.onlyFailed() {
			page = slices.DeleteFunc(page, func(row rowStatus) bool { return !row.hasFailedAttempt })
		}

		for row, err := range matchingRows(ctx, o.search, page, func(row rowStatus) int64 { return row.seq }) {
			if err != nil {
				return err
			}

			if o.requiresNumberForReused && row.reused {
				s.reused = append(s.reused, row)
			} else {
				s.add(o, row)
			}
		}

		progress.Report(int64(s.asked), unknownTotal)
	}
}

// add counts row, and records it as eligible or skipped.
func (s *selectedRows) add(o operation, row rowStatus) {
	s.asked++
	if !o.isEligible(row) {
		s.skipped.add(row)
		return
	}

	s.eligibleSeqs = append(s.eligibleSeqs, row.seq)
	s.consumers[row.consumer] = true
	s.eligible.add(row)

	if !row.hasFailedAttempt {
		s.neverFailed.add(row)
	}
}

// readNumbered calls fn with the status of each distinct row, in order of their numbers.
func (o operation) readNumbered(ctx context.Context, seqs []int64, fn func(rowStatus)) (err error) {
	seqs = slices.Compact(slices.Sorted(slices.Values(seqs)))

	// With many numbers, one query for a page of the list replaces a query for each row. A row that the
	// list omits, for example because of its state, is still read individually.
	var page []rowStatus // the listed rows from seq on

	// listing stays true until the list has no more rows.
	listing := o.pagesByNumber && len(seqs) > maxReadSingly
	for _, seq := range seqs {
		for len(page) > 0 && page[0].seq < seq {
			page = page[1:]
		}

		if listing && len(page) == 0 {
			page, err = o.listPage(ctx, seq-1)
			if err != nil {
				return err
			}
			listing = len(page) > 0
		}

		if len(page) > 0 && page[0].seq == seq {
			fn(page[0])
			continue
		}

		row, err := o.readStatus(ctx, seq)
		if err != nil {
			return err
		}

		fn(row)
	}

	return nil
}

// findUnchanged returns up to limit rows that the operation did not change, so that the report can name them. page
// holds the numbers that the operation has passed to the store in one call. The stores return only the number of
// changed rows, which the caller passes as changed, so findUnchanged reads the rows again. It misses a row that another
// process has changed meanwhile, because that row looks changed.
func (o operation) findUnchanged(ctx context.Context, page []int64, changed, limit int) (rows []rowStatus, err error) {
	// Stop reading once every unchanged row is found.
	limit = min(len(page)-changed, limit)

	// If nothing was changed, the first rows are the answer. Otherwise the few unchanged rows can be anywhere in the
	// page, and reading a large page row by row would be slow.
	if limit > 0 && changed > 0 && len(page) > maxReadSingly {
		page, err = o.stillEligibleNumbers(ctx, page)
		if err != nil {
			return nil, err
		}
	}

	for _, seq := range page {
		if len(rows) >= limit {
			break
		}

		row, err := o.readStatus(ctx, seq)
		if err != nil {
			return nil, err
		}

		// If the store changed no row of the page, every row is unchanged. Otherwise a row is unchanged if the
		// operation still applies to its state, or if it still exists although the operation would have deleted or
		// renumbered it.
		notRemoved := o.removesNumber && row.state != "" // a missing row has no state
		if changed == 0 || o.isEligible(row) || notRemoved {
			rows = append(rows, row)
		}
	}

	return rows, nil
}

// stillEligibleNumbers narrows a large page that was partly changed to the numbers that are worth rereading. A changed
// row leaves o.listPage or is no longer eligible, so those are the eligible rows that the list still has. page must be
// sorted and have more than maxReadSingly numbers.
//
// If the list cannot start at a number, stillEligibleNumbers returns the first maxReadSingly numbers instead. The
// report then names only the unchanged rows among those.
func (o operation) stillEligibleNumbers(ctx context.Context, page []int64) (seqs []int64, _ error) {
	if !o.pagesByNumber {
		return page[:maxReadSingly], nil
	}

	after := page[0] - 1
	for {
		rows, err := o.listPage(ctx, after)
		if err != nil {
			return nil, err
		}

		for _, row := range rows {
			if _, selected := slices.BinarySearch(page, row.seq); selected && o.isEligible(row) {
				seqs = append(seqs, row.seq)
			}
		}

		// o.listPage does not apply the search, so the rows that a search has selected can be spread over many pages of
		// the list. In that case, read on until the last number of page. Without a search, only one page of the list
		// is read.
		if o.search == nil || len(rows) == 0 {
			return seqs, nil
		}

		after = rows[len(rows)-1].seq
		if after >= page[len(page)-1] {
			return seqs, nil
		}
	}
}

// skippedRows holds the first rows that an operation does not apply to, and counts the others.
type skippedRows struct {
	limit          int
	reportedSingly []rowStatus
	countedOnly    stateTally
}

// add stores row in s.reportedSingly. Once that holds s.limit rows, add counts row in s.countedOnly instead.
func (s *skippedRows) add(row rowStatus) {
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

func (t *stateTally) add(row rowStatus) {
	t.total++
	if t.total == 1 {
		t.counts = map[string]int{}
	}

	t.counts[row.state]++
	if t.counts[row.state] == 1 {
		t.states = append(t.states, row.state)
	}
	if t.total <= maxListedNumbers {
		t.numbers = append(t.numbers, strconv.FormatInt(row.seq, 10))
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

// describeRows counts rows by state and lists their first numbers.
func describeRows(rows []rowStatus) string {
	var t stateTally
	for _, row := range rows {
		t.add(row)
	}
	return t.describe()
}
