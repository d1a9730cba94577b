package console

import (
	"cmp"
	"context"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

const (
	// pageSize is the number of rows on one page of a list.
	pageSize = 50
	// pageScanTimeLimit limits how long a page scans for matching rows. The page then reports how far it
	// got.
	pageScanTimeLimit = 150 * time.Millisecond
	// maxFirstPageSteps limits the scans for the first page of an unfiltered retrying or scheduled list.
	// After this many, the page is shown even if it is not full. That covers about 1,500 rows.
	maxFirstPageSteps = 3
)

// listPage is one page of a list.
type listPage struct {
	Rows    []row
	Next    string // the cursor of the next page, if any
	Reached string // how far the scan got, if it stopped before the page was full

	Reordered bool // the best matches of a search were moved to the top
}

// readPage scans the list t until a page is full, the list ends or a limit is reached. It scans in steps of one
// query each; see [operator.Box.Scan]. s is nil unless the filter searches payloads or metadata. After an error, p has
// the rows and the cursor of the steps that succeeded.
func readPage(ctx context.Context, b *box, t tab, f filter, s *searcher) (p listPage, err error) {
	began := time.Now()
	steps := 0

	// The retrying and scheduled lists must read and skip rows in other states, even without a filter, so filling a
	// page can take many queries. Users often leave the unfiltered first page open with auto-refresh. limitsSteps
	// limits that page to maxFirstPageSteps steps, even if it is not full by then.
	skipsRows := t.State == "retrying" || t.State == "scheduled"
	limitsSteps := skipsRows && !f.HasConditions() && !f.Continued()

	err = b.Scan(ctx, t.list, f.Filter, s.forOperator(), func(found []operator.Row, end operator.Cursor) (bool, error) {
		p = listPage{Rows: append(p.Rows, s.withExcerpts(found)...)} // clears the previous step's Next and Reached
		if t.State == "retrying" {
			p.Rows = mergeDuplicates(p.Rows)
		}

		// The extra rows prove that another page follows. That page starts after the last row that this one
		// shows.
		if len(p.Rows) > pageSize {
			p.Rows = p.Rows[:pageSize]
			p.Next = p.Rows[pageSize-1].Cursor().String()
			return false, nil
		}

		// The list has more rows to scan. If this step turns out to be the last, the next page continues from here.
		if !end.IsZero() {
			p.Next = end.String()
			p.Reached = t.describePosition(end)
		}

		steps++
		if s != nil { // a search has its own limits
			return true, nil
		}

		hasStepsLeft := !limitsSteps || steps < maxFirstPageSteps
		return time.Since(began) < pageScanTimeLimit && hasStepsLeft, nil
	})

	// Next has been computed from the list's order, so the rows can now be sorted for display.
	p.Reordered = sortWholeWordsFirst(p.Rows)
	return p, err
}

// mergeDuplicates removes duplicates from a retrying list, whose scans can find a message twice. It keeps
// the first row. If that row has no message number, it copies the number and due time from the
// duplicate.
//
// The list reads the table of failed deliveries first, and the stored messages afterward. A row from the first
// table can lack the number, without which the page could not offer any action for the message.
func mergeDuplicates(rows []row) (unique []row) {
	type identity struct{ consumerOrTopic, messageID string }

	index := map[identity]int{}
	for _, r := range rows {
		key := identity{consumerOrTopic: cmp.Or(r.Consumer(), r.Topic), messageID: r.MessageID}
		i, seen := index[key]
		if !seen {
			index[key] = len(unique)
			unique = append(unique, r)
			continue
		}

		if unique[i].Seq == 0 {
			unique[i].Seq = r.Seq
			unique[i].Until = r.Due() // a row from the table of failed deliveries has its due time in Until
		}
	}

	return unique
}
