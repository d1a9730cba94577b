package console

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// groupPage is one page of the failure groups, which are sets of messages with similar errors. All groups are in
// memory, so these pages have numbers instead of cursors.
type groupPage struct {
	First, Last, Total int    // First and Last are positions, counting from 1
	Previous, Next     string // page numbers, or empty
}

// parsePageNumber parses the parameter "page", which defaults to 1.
func parsePageNumber(text string) (int, error) {
	number, err := strconv.Atoi(cmp.Or(text, "1"))
	if err != nil || number < 1 {
		return 0, fmt.Errorf("the page is %q; use a number from 1", inbox.Clean(text, maxQuotedBytes))
	}
	return number, nil
}

// groupPageOf returns the page with the given number, in a list of total groups. A number that is too high selects the
// last page, because groups disappear while an operator works through them. If total is 0, First is 1 and Last is 0,
// so the slice [First-1:Last] is empty.
func groupPageOf(number, total int) groupPage {
	lastPage := max(1, (total+pageSize-1)/pageSize)
	number = min(number, lastPage)

	p := groupPage{First: (number-1)*pageSize + 1, Last: min(number*pageSize, total), Total: total}
	if number > 1 {
		p.Previous = strconv.Itoa(number - 1)
	}
	if p.Last < total {
		p.Next = strconv.Itoa(number + 1)
	}

	return p
}
