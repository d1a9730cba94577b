package console

import (
	"context"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/msgrow"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// byNumber is the part of a cursor that continues a scan in order of the message numbers.
const byNumber = 1

// source returns the list that an action on all matching messages scans. A replayed message goes to the
// end of its ordering key, so a replay cannot use the dead list, which starts with the newest message.
// The retrying list is ordered by the last failure, so it would miss the messages that fail again meanwhile.
func (o order) source() tab {
	t, _ := tabOf(o.box, o.state)
	if o.Name == "replay" {
		t.most = outboxstore.MaxPage
		t.look = func(c *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
			return o.deadByNumber(ctx, c, b, f, rows)
		}
		t.look = withinSearchLimit(t.look)
	}
	if (o.Name == "give-up" || o.Name == "cancel") && o.state == "retrying" && !o.filter.period.set() {
		t.most, t.look = outboxstore.MaxPage, withinSearchLimit((*console).retryingByNumber)
	}
	return t
}

// withinSearchLimit keeps a scan by number within the row limit of a search. The stores read until a page is
// full, so the topic and error filters must apply afterward.
func withinSearchLimit(scan look) look {
	return func(c *console, ctx context.Context, b *box, f filter, rows int) ([]row, place, error) {
		wide := f
		if f.Search.Active() {
			wide.Topic, wide.Error, wide.Group = "", "", ""
		}
		found, end, err := scan(c, ctx, b, wide, rows)
		return slices.DeleteFunc(found, f.excludes), end, err
	}
}

// retryingByNumber scans the inbox's stored messages that have failed, in order of their numbers.
func (c *console) retryingByNumber(ctx context.Context, _ *box, f filter, rows int) (found []row, end place, err error) {
	var after int64
	if f.after.part == byNumber {
		after = f.after.seq
	}
	page, err := c.cfg.Inbox.ListWaiting(ctx, inboxstore.DeadFilter{Consumer: f.Consumer, Topic: f.Topic, Error: f.part(), After: after, Limit: rows})
	for _, r := range page {
		if r.Attempts > 0 {
			found = append(found, row{part: byNumber, Row: msgrow.Row{
				Seq: r.Seq, Queue: r.Consumer, Topic: r.Envelope.Topic, MessageID: r.Envelope.Message.UUID, State: "accepted",
				Attempts: r.Attempts, LastError: r.LastError, At: r.Envelope.DueAt,
			}})
		}
	}
	if len(page) == rows {
		end = place{at: f.period.top(), seq: page[rows-1].Seq, part: byNumber}
	}
	return found, end, err
}

// deadByNumber scans the dead messages in order of their numbers.
func (o order) deadByNumber(ctx context.Context, c *console, b *box, f filter, rows int) (found []row, end place, err error) {
	var after int64
	if f.after.part == byNumber { // another cursor is from an earlier release
		after = f.after.seq
	}
	age := max(0, o.filter.older+time.Since(o.At)) // see settled
	if b == c.in {
		var page []inboxstore.DeadRow
		page, err = c.cfg.Inbox.ListDead(ctx, inboxstore.DeadFilter{Consumer: f.Consumer, Topic: f.Topic, Error: f.part(), Age: age, After: after, Limit: rows})
		for _, r := range page {
			found = append(found, deadRow(r.Seq, r.Consumer, r.Envelope, r.LastError, r.DiedAt))
		}
	} else {
		var page []outboxstore.Row
		page, err = c.cfg.Outbox.List(ctx, outboxstore.Filter{State: outboxstore.Dead, Topic: f.Topic, Error: f.part(), Age: age, After: after, Limit: rows})
		for _, r := range page {
			found = append(found, deadRow(r.Seq, "", r.Envelope, r.LastError, r.FinishedAt))
		}
	}
	if len(found) == rows {
		// An earlier release continues at the cursor's time, so that time must be within the range.
		end = place{at: f.period.top(), seq: found[rows-1].Seq, part: byNumber}
	}
	return f.period.within(found), end, err
}

func deadRow(seq int64, consumer string, e outboxstore.Envelope, lastError string, diedAt time.Time) row {
	return row{part: byNumber, Row: msgrow.Row{Seq: seq, Queue: consumer, Topic: e.Topic, MessageID: e.Message.UUID, State: "dead", LastError: lastError, At: diedAt}}
}
