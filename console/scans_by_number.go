package console

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// This file lets two actions on all matching messages, Replay and Give up, scan in order of the message
// numbers instead of in the order of their lists.
//
// The console's own statements are ordered by time, so these scans read the stores' list methods instead. They
// convert the results to rows and cursors, so that scanInSteps can use them like any other scan.

// listToScan returns the list that an action on all matching messages scans. That is the list that the
// user saw, with two exceptions, which scan by number:
//
//   - Replay. A replayed message goes to the end of its ordering key. The dead list starts with the latest
//     death, so replaying in that order would reverse the messages of a key.
//   - Give up on retrying messages. Their list is ordered by the last failure, so it would miss the
//     messages that fail again meanwhile. With a search or a time range, Give up uses that list
//     anyway, because the scan by number cannot apply all of their filters.
//
// s is the request's search of payloads and metadata, or nil.
func (o workOrder) listToScan(s *searcher) tab {
	t, _ := lookupTab(o.box, o.listState) // a work order names an existing list
	scan := &numberScan{workOrder: o, search: s}
	givesUpRetrying := o.Name == "give-up" && o.listState == "retrying"
	needsListFilters := o.filter.timeRange.isSet() || s != nil

	switch {
	case o.Name == "replay":
		t.scan = func(c *console, ctx context.Context, b *box, f filter, rows int) ([]row, cursor, error) {
			return scan.scanDead(ctx, c, b, f, rows)
		}
	case givesUpRetrying && !needsListFilters:
		t.scan = func(c *console, ctx context.Context, _ *box, f filter, rows int) ([]row, cursor, error) {
			return scan.scanRetrying(ctx, c, f, rows)
		}
	default:
		return t
	}

	t.maxScanRows = outboxstore.MaxPage
	if s != nil {
		t.maxScanRows = searchStepWithMetadata
	}

	return t
}

// numberScan reads the stores' lists, which are in order of the message numbers.
//
// Given a filter, a store examines as many rows as it takes to fill a page. A search must stay within its row limit,
// so it requests pages without the topic, error and age filters, and applies those afterward.
type numberScan struct {
	workOrder   workOrder
	search      *searcher
	latestDeath time.Time // in a search, the latest time of death that matches; set by the first call of scanDead
}

// storeFilter returns the store's filter for a page of up to rows messages after the cursor of f. age is how long a
// message must have been dead, or 0 for no limit.
func (n *numberScan) storeFilter(f filter, age time.Duration, rows int) inboxstore.DeadFilter {
	page := inboxstore.DeadFilter{Consumer: f.Consumer, After: f.after.seq, Limit: rows}

	if n.search == nil {
		page.Topic = f.Topic
		page.Error = f.errorSubstring()
		page.Age = age
	}

	return page
}

// scanRetrying scans the inbox's stored messages that await a retry. ListWaiting also returns messages that have never
// failed, such as those blocked behind an ordering key. They have no attempts, and are removed.
func (n *numberScan) scanRetrying(
	ctx context.Context, c *console, f filter, rows int,
) (found []row, end cursor, err error) {
	const anyAge = 0
	page, err := c.cfg.Inbox.ListWaiting(ctx, n.storeFilter(f, anyAge, rows))
	if err != nil {
		return nil, cursor{}, err
	}

	for _, r := range page {
		found = append(found, n.completeRow(r.Envelope, msgrow.Row{
			Seq:       r.Seq,
			Queue:     r.Consumer,
			State:     "accepted",
			Attempts:  r.Attempts,
			LastError: r.LastError,
			At:        r.Envelope.DueAt,
		}))
	}

	// The cursor follows the whole page, so it is computed before rows are removed.
	end = pageEnd(found, rows)
	return slices.DeleteFunc(found, func(r row) bool { return r.Attempts == 0 }), end, nil
}

// scanDead scans the dead messages of b that match f and had died when the user confirmed. In a search, its first call
// also sets n.latestDeath.
func (n *numberScan) scanDead(
	ctx context.Context, c *console, b *box, f filter, rows int,
) (found []row, end cursor, err error) {
	// The minimum age grows with the time since the confirmation, so it is computed again for each page. That
	// keeps out the messages that died after the user confirmed. A confirmation time in the future can make it negative.
	age := max(0, n.workOrder.filterAtConfirmation().minAge)

	// A search applies the age filter itself, after the query. The times of death come from the database's clock,
	// so the limit must too. It is read once per request.
	if n.search != nil && n.latestDeath.IsZero() {
		now, err := b.contentReader.Now(ctx)
		if err != nil {
			return nil, end, err
		}
		n.latestDeath = now.Add(-age)
	}

	storeFilter := n.storeFilter(f, age, rows)
	if b == c.inbox {
		found, err = n.deadInInbox(ctx, c.cfg.Inbox, storeFilter)
	} else {
		found, err = n.deadInOutbox(ctx, c.cfg.Outbox, storeFilter)
	}
	if err != nil {
		return nil, cursor{}, err
	}

	// The cursor follows the whole page, so it is computed before rows are removed.
	end = pageEnd(found, rows)
	if n.search != nil {
		found = slices.DeleteFunc(found, func(r row) bool { return f.excludes(r) || r.At.After(n.latestDeath) })
	}

	return f.timeRange.within(found), end, nil
}

// deadInInbox reads one page of the inbox's dead messages that match storeFilter. Their metadata counts toward the byte
// limit of a search.
func (n *numberScan) deadInInbox(
	ctx context.Context, store *inboxstore.Store, storeFilter inboxstore.DeadFilter,
) ([]row, error) {
	page, err := store.ListDead(ctx, storeFilter)
	if err != nil {
		return nil, err
	}

	var found []row
	for _, r := range page {
		found = append(found, n.completeRow(r.Envelope, msgrow.Row{
			Seq:       r.Seq,
			Queue:     r.Consumer,
			State:     "dead",
			LastError: r.LastError,
			At:        r.DiedAt,
		}))
	}

	return found, nil
}

// deadInOutbox reads one page of the outbox's dead messages that match storeFilter. Their metadata counts toward the
// byte limit of a search.
func (n *numberScan) deadInOutbox(
	ctx context.Context, store *outboxstore.Store, storeFilter inboxstore.DeadFilter,
) ([]row, error) {
	page, err := store.List(ctx, outboxstore.Filter{
		State: outboxstore.Dead,
		Topic: storeFilter.Topic,
		Error: storeFilter.Error,
		Age:   storeFilter.Age,
		After: storeFilter.After,
		Limit: storeFilter.Limit,
	})
	if err != nil {
		return nil, err
	}

	var found []row
	for _, r := range page {
		found = append(found, n.completeRow(r.Envelope, msgrow.Row{
			Seq:       r.Seq,
			State:     "dead",
			LastError: r.LastError,
			At:        r.FinishedAt,
		}))
	}

	return found, nil
}

// completeRow adds the topic and message ID of e to r. In a search, it also counts the metadata of e toward the byte
// limit. n.search may be nil.
func (n *numberScan) completeRow(e outboxstore.Envelope, r msgrow.Row) row {
	n.search.addMetadataBytes(e.Message.Metadata)
	r.Topic = e.Topic
	r.MessageID = e.Message.UUID
	return row{Row: r}
}

// pageEnd returns the cursor after a full page, or the zero cursor if the page is the last.
func pageEnd(page []row, limit int) cursor {
	if len(page) < limit {
		return cursor{}
	}
	return cursor{seq: page[limit-1].Seq}
}
