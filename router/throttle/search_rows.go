package throttle

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file has the statements with which a search reads tenants and their rows; see dialect/*/throttle.sql. A row
// is ready if it is due, and no earlier row blocks its ordering key.
//
// A mark is the position from which a statement reads a tenant's rows, so that it skips old index entries; see
// [marks]. A dialect has each statement either with marks, as NAME_marked, or without them. The two forms have
// different arguments and columns. Tenants with adjacent names can share a mark, and form a range. The results move the
// marks only if s.sortsLikeGo is set, because those ranges are valid only if the database sorts names as Go does.

// tenantEntry is a result row of the statements list_tenants and list_newest.
type tenantEntry struct {
	name  string
	ready bool // the tenant may have a row that can start
	mark  mark // of that tenant's row; zero unless the statement has marks
}

// readEntries runs the statement list_tenants or list_newest. args follow the queue and the current time.
func (s *tenantSearch) readEntries(ctx context.Context, statement string, marked bool, args ...any) ([]tenantEntry, error) {
	args = append([]any{s.queue, s.now}, args...)

	return sqlrun.All(ctx, s.db, statement, args, func(scan sqlrun.Scan) (e tenantEntry, err error) {
		columns := []any{&e.name, &e.ready}
		if marked {
			columns = append(columns, &e.mark.Due, &e.mark.Seq)
		}

		err = scan(columns...)
		return e, err
	})
}

// readTenants returns a page of the tenants with unclaimed rows, in the order of their names. The page begins at
// the name in from. readTenants also moves the tenants' marks to the rows that it has found.
func (s *tenantSearch) readTenants(ctx context.Context, from string) ([]tenantEntry, error) {
	statement, marked := s.chooseStatement("list_tenants")
	if !marked {
		return s.readEntries(ctx, statement, marked, from, s.budget.tenants)
	}

	page, err := s.readEntries(ctx, statement, marked, sqlrun.JSON(s.marks.rangesFrom(from)), s.budget.tenants)
	if err != nil {
		return page, err
	}

	if s.sortsLikeGo {
		isLastPage := len(page) < s.budget.tenants
		s.marks.recordPage(from, page, isLastPage, s.now)

		// recordPage has merged the tenants without rows into shared ranges. The tenants that started messages last
		// have old index entries to skip, which requires a separate range for each.
		s.marks.ensureRanges(s.recentTenants...)
	}

	return page, nil
}

// The values of readNewest's argument roughly.
const (
	roughCheck = true // a blocked row can count as ready, which saves checking the ordering keys of large tenants
	exactCheck = false
)

// readNewest returns the tenant of each row in a page of the rows that became due last, newest first. A tenant can
// appear several times. A page has up to s.budget.tenants rows. The statement with marks skips the rows before the
// earliest mark. A page that is not full has every due row, so readNewest then also moves the marks to those rows.
func (s *tenantSearch) readNewest(ctx context.Context, roughly bool) ([]tenantEntry, error) {
	statement, marked := s.chooseStatement("list_newest")
	if !marked {
		return s.readEntries(ctx, statement, marked, s.budget.tenants)
	}

	newest, err := s.readEntries(ctx, statement, marked, s.budget.tenants, s.marks.earliest(), roughly)
	if err != nil {
		return newest, err
	}

	hasAllDueRows := len(newest) < s.budget.tenants
	if s.sortsLikeGo && hasAllDueRows {
		s.marks.recordDueRows(newest, s.now)
	}

	return newest, nil
}

// readRows adds the oldest rows of a tenant that can start to t.rows, and sets t.hasMoreRows and t.hasUncheckedRows.
// If the tenant has no due row, it removes the tenant from the gate's recent tenants. It also makes the marks forget
// that the tenant's first row is ready (see [marks.beginTurn]), and can move the tenant's key cursor through readKeys.
func (s *tenantSearch) readRows(ctx context.Context, t *tenant) error {
	// The statement list_oldest returns the oldest due, unclaimed rows of the tenant, up to limit, and whether each is
	// ready.
	want := min(t.allowedStarts(), s.allowedStarts())
	limit := want + spareRows
	args := []any{s.queue, s.now, t.name, limit}

	// To check an ordering key, the database reads the index entries of that key's finished rows. The statement with
	// marks therefore stops checking when it has found maxChecks ready rows with a key, and reports the rest as
	// blocked. If the claim has already failed to lease one of the tenant's rows (t.leaseFailed), it needs the spare
	// rows as replacements, so all rows are checked.
	maxChecks := limit
	statement, marked := s.chooseStatement("list_oldest")
	if marked {
		if !t.leaseFailed {
			maxChecks = want + 1 // the extra row shows whether the tenant has more rows that can start
		}

		from := s.marks.beginTurn(t.name)
		args = append(args, from.Due, from.Seq, maxChecks)
	}

	found := 0
	err := s.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		found++

		var seq int64
		var ready bool
		if err := scan(&seq, &ready); err != nil {
			return err
		}

		if ready {
			t.rows = append(t.rows, seq)
		}
		return nil
	})

	// The recent tenants are those that started messages last, and they get extra turns. A tenant without a due row
	// needs none. A statement that fails before its first row has the same effect.
	if found == 0 {
		s.removeRecentTenant(t.name)
	}
	if err != nil {
		return err
	}

	// If the statement has reached its limit of checks, the rows that it reports as blocked may be ready.
	t.hasUncheckedRows = maxChecks <= len(t.rows) && len(t.rows) < found
	t.hasMoreRows = found == limit

	// The page is full, but too many of its rows are blocked. Later rows may have other ordering keys.
	if t.hasMoreRows && len(t.rows) < want {
		return s.readKeys(ctx, t)
	}

	return nil
}

// keyCursor is the position of the search for a tenant's unblocked ordering keys. A page is named by the
// key after which it begins.
type keyCursor struct {
	nextPage      string    // "" after the last page
	unblockedPage string    // the page that last had an unblocked key
	pagesRead     int       // read since the first page
	lastUsed      time.Time // when a search last used the cursor
}

// keyCursorRetention is how long a gate retains an unused cursor.
const keyCursorRetention = 24 * time.Hour

// readKeys finds rows behind a tenant's blocked rows, adds them to t.rows, and updates t.hasMoreRows. It advances by
// one page of the tenant's ordering keys per call, and stores the position in the gate's keyCursors for the next
// claim.
//
// If all keys of that page are blocked, it also reads the page that last had an unblocked key, or the first page if
// none had one. An active key there would otherwise wait until the cursor has passed all other pages.
func (s *tenantSearch) readKeys(ctx context.Context, t *tenant) error {
	cursor := s.keyCursors[t.name]
	page := cursor.nextPage
	isFirstPage := page == ""

	t.hasMoreRows = !isFirstPage // the earlier pages may have rows too
	if isFirstPage {
		cursor.pagesRead = 0
	}

	next, found, err := s.readKeyPage(ctx, t, page)

	// The cursor is stored again below if it is still needed. After an error, the tenant restarts at the first page.
	delete(s.keyCursors, t.name)
	if err != nil {
		return err
	}
	if isFirstPage && next == "" { // all keys fit in one page, so the tenant needs no cursor
		return nil
	}

	if found {
		cursor.unblockedPage = page
	}
	cursor.nextPage = next
	cursor.pagesRead++
	cursor.lastUsed = time.Now()
	s.keyCursors[t.name] = cursor

	// The tenant with the most pages decides when the search has seen all keys; see endsCycle.
	if cursor.pagesRead > s.longestCursor.pagesRead {
		s.longestCursor = cursor
	}

	if cursor.unblockedPage == page {
		return nil
	}

	_, _, err = s.readKeyPage(ctx, t, cursor.unblockedPage)
	return err
}

// readKeyPage adds rows that can start to t.rows: the first row of each ordering key in the page, and the oldest
// rows without a key. next names the following page, or is "" after the last. found reports whether the page has
// an unblocked key.
func (s *tenantSearch) readKeyPage(ctx context.Context, t *tenant, page string) (next string, found bool, err error) {
	// The statement list_heads returns the first row of each of the budget.keys ordering keys after page, and as many
	// of the oldest due rows without a key.
	args := []any{s.queue, s.now, t.name, s.budget.keys, page}
	statement, marked := s.chooseStatement("list_heads")
	if marked {
		from := s.marks.beginTurn(t.name)
		args = append(args, from.Due, from.Seq)
	}

	keyless := 0
	err = s.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var seq int64
		var ready bool
		var key string
		var position int // of the key in the page, from 1, or 0 for a row without a key
		if err := scan(&seq, &ready, &key, &position); err != nil {
			return err
		}

		if ready && !slices.Contains(t.rows, seq) {
			t.rows = append(t.rows, seq)
			if position > 0 {
				found = true
			}
		}

		switch position {
		case 0:
			keyless++
		case s.budget.keys: // the page is full, so another may follow
			next = key
		}

		return nil
	})
	if err != nil {
		return "", false, err
	}

	// The statement limits the keys and the rows without a key separately, each to budget.keys. If either list is
	// full, more rows may follow.
	if next != "" || keyless == s.budget.keys {
		t.hasMoreRows = true
	}

	return next, found, nil
}
