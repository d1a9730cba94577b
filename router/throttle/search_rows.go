package throttle

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
)

// entry is a result row of the statements tenants and newest.
type entry struct {
	name  string
	ready bool
	mark  mark
}

func (s *search) entries(ctx context.Context, statement string, marked bool, args ...any) ([]entry, error) {
	return sqlrun.All(ctx, s.db, statement, append([]any{s.queue, s.now}, args...), func(scan sqlrun.Scan) (e entry, err error) {
		columns := []any{&e.name, &e.ready}
		if marked {
			columns = append(columns, &e.mark.Due, &e.mark.Seq)
		}
		err = scan(columns...)
		return e, err
	})
}

// readTenants returns a page of the tenants with unclaimed rows, starting at the name from.
func (s *search) readTenants(ctx context.Context, from string) ([]entry, error) {
	statement, marked := s.statement("tenants")
	if !marked {
		return s.entries(ctx, statement, marked, from, s.budget.tenants)
	}

	page, err := s.entries(ctx, statement, marked, sqlrun.JSON(s.marks.from(from)), s.budget.tenants)
	if err == nil && s.marksTenants {
		s.marks.listed(from, page, len(page) < s.budget.tenants, s.now)
		s.marks.separate(s.recent...)
	}

	return page, err
}

// readNewest returns the tenants of the rows that became due last. If roughly is true, a blocked row can count as ready.
func (s *search) readNewest(ctx context.Context, roughly bool) ([]entry, error) {
	statement, marked := s.statement("newest")
	if !marked {
		return s.entries(ctx, statement, marked, s.budget.tenants)
	}

	newest, err := s.entries(ctx, statement, marked, s.budget.tenants, s.marks.earliest(), roughly)
	if err == nil && s.marksTenants && len(newest) < s.budget.tenants {
		s.marks.listedDue(newest, s.now)
	}

	return newest, err
}

// readRows finds the rows of a tenant that can start.
func (s *search) readRows(ctx context.Context, t *tenant) error {
	want := min(t.room(), s.room())
	found := 0

	args := []any{s.queue, s.now, t.name, want + spareRows}
	checked := want + spareRows
	statement, marked := s.statement("oldest")
	if marked {
		if !t.contended {
			checked = want + 1 // the extra row shows that the tenant still waits
		}
		from := s.marks.forTurn(t.name)
		args = append(args, from.Due, from.Seq, checked)
	}

	err := s.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var seq int64
		var ready bool
		err := scan(&seq, &ready)
		found++
		if ready {
			t.rows = append(t.rows, seq)
		}
		return err
	})

	t.unchecked = checked <= len(t.rows) && len(t.rows) < found
	if found == 0 {
		s.forget(t.name)
	}

	t.more = found == want+spareRows
	if err != nil || !t.more || len(t.rows) >= want {
		return err
	}

	return s.readKeys(ctx, t)
}

// keyCursor is the position of the search for a tenant's unblocked ordering keys. A page is named by the
// key after which it begins.
type keyCursor struct {
	next       string // "" after the last page
	productive string // the page that last had an unblocked key
	pages      int    // read since the first page
	moved      time.Time
}

const keepKeyCursors = 24 * time.Hour

// readKeys finds rows behind a tenant's blocked rows, in the next page of its ordering keys. If all of those
// are blocked, it reads the productive page, so that an active key need not wait for the other pages.
func (s *search) readKeys(ctx context.Context, t *tenant) error {
	c := s.keyCursors[t.name]
	page := c.next
	t.more = page != ""

	if page == "" {
		c.pages = 0
	}

	next, found, err := s.readKeyPage(ctx, t, page)
	delete(s.keyCursors, t.name)
	if err != nil || (page == "" && next == "") {
		return err
	}

	if found {
		c.productive = page
	} else if c.productive != page {
		_, _, err = s.readKeyPage(ctx, t, c.productive)
	}

	c.next = next
	c.pages = c.pages + 1
	c.moved = time.Now()
	s.keyCursors[t.name] = c

	if c.pages > s.keys.pages {
		s.keys = c
	}

	return err
}

// readKeyPage also reads the rows without a key. found reports whether the page has an unblocked key.
func (s *search) readKeyPage(ctx context.Context, t *tenant, page string) (next string, found bool, err error) {
	keyless := 0
	args := []any{s.queue, s.now, t.name, s.budget.keys, page}
	statement, marked := s.statement("heads")
	if marked {
		from := s.marks.forTurn(t.name)
		args = append(args, from.Due, from.Seq)
	}

	err = s.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var seq int64
		var ready bool
		var key string
		var position int
		err := scan(&seq, &ready, &key, &position)

		if ready && !slices.Contains(t.rows, seq) {
			t.rows = append(t.rows, seq)
			found = found || position > 0
		}

		switch position {
		case 0:
			keyless++
		case s.budget.keys:
			next = key
		}

		return err
	})

	t.more = t.more || next != "" || keyless == s.budget.keys
	return next, found, err
}
