package console

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/db/rowsecurity"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/summary"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// PostgreSQL's row-level security hides rows without an error. If a policy applies to the console's role, the
// overview could look healthy although messages are failing. This file detects that, so that the summary can
// warn.

// rowSecurityView has an entry for each database in which policies may hide rows from the console.
type rowSecurityView struct {
	active []rowsecurity.Finding
	unread bool // the query failed or timed out, so the summary reports a failed query
}

// items returns a warning for each finding. The result is never nil. overviewData.summary appends its other items to
// it, so a summary without problems has an empty list.
func (v rowSecurityView) items() []summary.Item {
	items := []summary.Item{}
	for _, finding := range v.active {
		items = append(items, summary.Item{
			Kind:   summary.RowSecurity,
			Text:   "Messages may be hidden by row-level security",
			Detail: "Cause: " + finding.Cause + ". Remedy: " + finding.Remedy,
		})
	}
	return items
}

// rowSecurityCache holds the last result.
type rowSecurityCache struct {
	semaphore chan struct{} // guards the other fields; unlike a mutex, it lets a canceled request stop waiting
	view      rowSecurityView
	expires   time.Time
}

func newRowSecurityCache() *rowSecurityCache {
	return &rowSecurityCache{semaphore: make(chan struct{}, 1)}
}

// readRowSecurity checks whether policies apply in the databases of the inbox and the outbox, and caches the result
// for cacheIntervals.detailsTTL. The overview is useful without it, so a failed check is logged and reported as unread.
func (c *console) readRowSecurity(ctx context.Context) (view rowSecurityView) {
	cache := c.rowSecurity
	select {
	case cache.semaphore <- struct{}{}:
		defer func() { <-cache.semaphore }()
	case <-ctx.Done():
		return rowSecurityView{unread: true}
	}

	if time.Now().Before(cache.expires) {
		return cache.view
	}

	var checked *uow.UnitOfWork
	for _, b := range []*box{c.inbox, c.outbox} {
		if b == nil || b.unitOfWork == checked {
			continue
		}

		checked = b.unitOfWork // the boxes often share a unit of work

		// Detach keeps the query out of any transaction of the application that ctx carries.
		finding, err := backend.Of(b.unitOfWork).RowSecurity(uow.Detach(ctx))
		if err != nil {
			view.unread = true
			c.logQueryError(ctx, err)
			continue
		}

		// Two units of work can use the same database, so report equal findings only once.
		if finding.Found() && !slices.Contains(view.active, finding) {
			view.active = append(view.active, finding)
		}
	}

	// An incomplete result is not cached, so the next request checks again.
	if !view.unread {
		cache.view = view
		cache.expires = time.Now().Add(c.intervals.detailsTTL)
	}

	return view
}
