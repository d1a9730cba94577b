package operator

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The statements of the lists are ordered by time. This file scans in order of the message numbers instead, with the
// stores' list methods. It converts their results to rows and cursors, so that [Box.Scan] can use them like any other
// scan.

// listByNumber returns the messages that the action may apply to, in order of their numbers. It reports false if the
// stores have no such list.
func (o Order) listByNumber() (List, bool) {
	n := &numberScan{order: o}
	l := List{maxScanRows: outboxstore.MaxPage}
	if o.Search.hasLimits() {
		l.maxScanRows = searchStepWithMetadata
	}

	switch {
	case o.isForDead():
		l.scan = n.scanDead
	case o.Action != Retry && o.Action != GiveUp:
		return List{}, false
	case o.Box.inbox != nil:
		l.scan = n.scanWaiting
	default:
		l.scan = n.scanNotYetDue
	}

	return l, true
}

// numberScan holds the state of one scan by number.
type numberScan struct {
	order Order

	dbTime, readAt time.Time // the database's time at the local time readAt; zero until the first call of now
	latestDeath    time.Time // in a search with limits, the latest time of death that matches
}

// now returns the database's time. It reads that clock once, and then advances it by the local one.
func (n *numberScan) now(ctx context.Context) (time.Time, error) {
	if n.readAt.IsZero() {
		dbTime, err := n.order.Box.Now(ctx)
		if err != nil {
			return time.Time{}, err
		}
		n.dbTime = dbTime
		n.readAt = time.Now()
	}

	return n.dbTime.Add(time.Since(n.readAt)), nil
}

// scanDead scans the dead messages that match f and had died when the user confirmed.
func (n *numberScan) scanDead(ctx context.Context, b *Box, f Filter, rows int) (found []Row, end Cursor, err error) {
	// The minimum age grows with the time since the confirmation, so it is computed again for each page.
	f.MinAge = n.order.filterAtConfirmation().MinAge

	// Given a filter, a store examines as many rows as it takes to fill a page. A search must stay within its row
	// limit, so it requests pages without most filters, and applies those afterward.
	filtersAfterward := n.order.Search.hasLimits()
	storeFilter := f
	if filtersAfterward {
		storeFilter = Filter{Consumer: f.Consumer, OrderingKey: f.OrderingKey, After: f.After}
	}

	// The times of death come from the database's clock, so their limit must too.
	if filtersAfterward && n.latestDeath.IsZero() {
		now, err := b.Now(ctx)
		if err != nil {
			return nil, Cursor{}, err
		}
		n.latestDeath = now.Add(-f.MinAge)
	}

	if b.inbox != nil {
		found, err = n.deadInInbox(ctx, storeFilter, rows)
	} else {
		found, err = n.inOutbox(ctx, outboxstore.Dead, storeFilter, rows)
	}
	if err != nil {
		return nil, Cursor{}, err
	}

	// The cursor follows the whole page, so it is computed before rows are removed.
	end = pageEnd(found, rows)
	if filtersAfterward {
		found = slices.DeleteFunc(found, func(r Row) bool { return f.excludes(r) || r.At.After(n.latestDeath) })
	}

	return f.Range.within(found), end, nil
}

// scanWaiting scans the inbox's stored messages that await a retry. Unless f names the state "retrying", that includes
// those that have never failed, such as a message that is blocked behind its ordering key.
func (n *numberScan) scanWaiting(ctx context.Context, b *Box, f Filter, rows int) (found []Row, end Cursor, err error) {
	isFirstPage := n.readAt.IsZero()

	storeFilter := f.forInboxStore()
	storeFilter.After = f.After.Seq
	storeFilter.Limit = rows
	page, err := b.inbox.ListWaiting(ctx, storeFilter)
	if err != nil {
		return nil, Cursor{}, err
	}

	for _, waiting := range page {
		r := n.completeRow(waiting.Envelope, msgrow.Row{
			Seq:       waiting.Seq,
			Queue:     waiting.Consumer,
			State:     "accepted",
			Attempts:  waiting.Attempts,
			LastError: waiting.LastError,
			At:        waiting.Envelope.DueAt,
		})
		r.listedAsWaiting = true
		found = append(found, r)
	}

	end = pageEnd(found, rows)
	found, err = n.keepInState(ctx, f, found)
	if err != nil {
		return nil, Cursor{}, err
	}

	if n.order.Action == Retry {
		if err := b.markStoredErrors(ctx, found); err != nil {
			return nil, Cursor{}, err
		}
	}

	// Holds cost two queries for each page, and only change the words of a prompt. A list of several pages therefore
	// reports its blocked and paused messages as pending.
	if isFirstPage && end.IsZero() {
		err = b.MarkHolds(ctx, found)
	}

	return found, end, err
}

// markStoredErrors finds out which of the rescheduled rows of Store.ListWaiting have an error. The listed row cannot
// show that, because the store reports a placeholder as the error of a blocked message. Such rows are rare.
func (b *Box) markStoredErrors(ctx context.Context, rows []Row) error {
	for i, r := range rows {
		if r.IsDue() || r.HasFailed() {
			continue
		}

		stored, err := b.readRows(ctx, []int64{r.Seq})
		if err != nil {
			return err
		}

		// Outside the retry queue, ListWaiting returns only rows with a stored error, even if its text is empty.
		rows[i].LastError = stored[0].LastError
		rows[i].hasStoredError = !rowformat.IsRetryQueue(stored[0].Queue)
	}

	return nil
}

// scanNotYetDue scans the outbox's unclaimed messages whose due time is in the future.
func (n *numberScan) scanNotYetDue(ctx context.Context, _ *Box, f Filter, rows int) (found []Row, end Cursor, err error) {
	found, err = n.inOutbox(ctx, outboxstore.Pending, f, rows)
	if err != nil {
		return nil, Cursor{}, err
	}

	end = pageEnd(found, rows)
	found, err = n.keepInState(ctx, f, found)
	if err != nil {
		return nil, Cursor{}, err
	}

	return slices.DeleteFunc(found, Row.IsDue), end, nil
}

// keepInState removes the rows that have never failed, if f names the state "retrying". It gives the other rows the
// database's time, on which the state of an unclaimed message depends.
func (n *numberScan) keepInState(ctx context.Context, f Filter, rows []Row) ([]Row, error) {
	if f.State == "retrying" {
		rows = slices.DeleteFunc(rows, func(r Row) bool { return !r.HasFailed() })
	}
	if len(rows) == 0 {
		return nil, nil
	}

	now, err := n.now(ctx)
	if err != nil {
		return nil, err
	}

	for i := range rows {
		rows[i].Now = now
	}
	return rows, nil
}

// plainDeadLister is a part of the inbox's protocol. Package storeapi cannot name its types.
type plainDeadLister interface {
	ListDeadWithoutOutcomes(context.Context, inboxstore.DeadFilter) ([]inboxstore.DeadRow, error)
}

// deadInInbox reads one page of the inbox's dead messages that match f.
func (n *numberScan) deadInInbox(ctx context.Context, f Filter, rows int) ([]Row, error) {
	storeFilter := f.forInboxStore()
	storeFilter.After = f.After.Seq
	storeFilter.Limit = rows

	// A search removes most rows, so [Order.mark] reads the outcomes of the rest.
	store := n.order.Box.inbox
	readsOutcomes := !n.order.Search.hasLimits()
	list := store.ListDead
	if !readsOutcomes {
		list = storeapi.InboxOf(store).(plainDeadLister).ListDeadWithoutOutcomes
	}

	page, err := list(ctx, storeFilter)
	if err != nil {
		return nil, err
	}

	var found []Row
	for _, r := range page {
		dead := n.completeRow(r.Envelope, msgrow.Row{
			Seq:       r.Seq,
			Queue:     r.Consumer,
			State:     "dead",
			Attempts:  r.Attempts,
			LastError: r.LastError,
			At:        r.DiedAt,
		})
		dead.hasOutcome = readsOutcomes
		dead.Compensated = r.Compensated
		dead.Succeeded = r.Succeeded
		found = append(found, dead)
	}

	return found, nil
}

// inOutbox reads one page of the outbox's dead or pending messages that match f.
func (n *numberScan) inOutbox(ctx context.Context, state outboxstore.State, f Filter, rows int) ([]Row, error) {
	storeFilter := f.forOutboxStore()
	storeFilter.State = state
	storeFilter.After = f.After.Seq
	storeFilter.Limit = rows
	page, err := n.order.Box.outbox.List(ctx, storeFilter)
	if err != nil {
		return nil, err
	}

	var found []Row
	for _, r := range page {
		at := r.Envelope.DueAt
		if state == outboxstore.Dead {
			at = r.FinishedAt
		}

		found = append(found, n.completeRow(r.Envelope, msgrow.Row{
			Seq:       r.Seq,
			State:     string(state),
			Attempts:  r.Rejections,
			LastError: r.LastError,
			At:        at,
		}))
	}

	return found, nil
}

// completeRow adds the topic, tenant and message ID of e to r. In a search, it also counts the metadata of e toward the
// byte limit.
func (n *numberScan) completeRow(e outboxstore.Envelope, r msgrow.Row) Row {
	r.Topic = e.Topic
	r.Tenant = e.Tenant

	// A row that could not be decoded has no message.
	if e.Message != nil {
		r.MessageID = e.Message.UUID
		n.order.Search.addMetadataBytes(e.Message.Metadata)
	}

	return Row{Row: r}
}

// pageEnd returns the cursor after a full page, or the zero cursor if the page is the last.
func pageEnd(page []Row, limit int) Cursor {
	if len(page) < limit {
		return Cursor{}
	}
	return Cursor{Seq: page[limit-1].Seq}
}
