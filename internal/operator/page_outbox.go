package operator

import (
	"cmp"
	"context"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/internal/operator/msgrow"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// An OutboxRow is a row of the outbox's store with the name of its state.
type OutboxRow struct {
	outboxstore.Row
	StateName string
}

// outboxPageState defines the rows of a state's list: the stored states to query, and a filter for the results.
type outboxPageState struct {
	states []outboxstore.State
	keep   func(OutboxRow) bool // nil keeps all rows
}

// outboxPageStates maps each state to its rows. The store has fewer states than users see: it reports a blocked, paused
// or scheduled row as pending, and a canceled row as forwarded. "leased" and "forwarded" are aliases of running and
// published. The empty stored state selects all rows.
//
// Unlike the other names, pending means the stored state, so it includes blocked, paused, scheduled and retrying
// rows. Scripts rely on that.
var outboxPageStates = map[string]outboxPageState{
	"any":       {states: []outboxstore.State{""}},
	"pending":   {states: []outboxstore.State{outboxstore.Pending}},
	"blocked":   {states: []outboxstore.State{outboxstore.Pending}, keep: inState("blocked")},
	"paused":    {states: []outboxstore.State{outboxstore.Pending}, keep: inState("paused")},
	"scheduled": {states: []outboxstore.State{outboxstore.Pending}, keep: inState("scheduled")},
	"retrying":  {states: []outboxstore.State{outboxstore.Pending, outboxstore.Leased}, keep: wasRejected},
	"running":   {states: []outboxstore.State{outboxstore.Leased}},
	"leased":    {states: []outboxstore.State{outboxstore.Leased}},
	"published": {states: []outboxstore.State{outboxstore.Forwarded}, keep: inState("published")},
	"forwarded": {states: []outboxstore.State{outboxstore.Forwarded}, keep: inState("published")},
	"canceled":  {states: []outboxstore.State{outboxstore.Forwarded}, keep: inState("canceled")},
	"dead":      {states: []outboxstore.State{outboxstore.Dead}},
	"edited":    {states: []outboxstore.State{outboxstore.Edited}},
}

func inState(name string) func(OutboxRow) bool {
	return func(row OutboxRow) bool { return row.StateName == name }
}

func wasRejected(row OutboxRow) bool { return row.Rejections > 0 }

// HasOutboxPage reports whether [Box.OutboxPage] can list a state.
func HasOutboxPage(state string) bool {
	_, known := outboxPageStates[state]
	return known
}

// OutboxPage returns a page of the outbox's messages in the state p.Filter.State.
func (b *Box) OutboxPage(ctx context.Context, p Page) ([]OutboxRow, error) {
	seqOf := func(row OutboxRow) int64 { return row.Seq }
	return fillPage(ctx, p, seqOf, func(after int64, limit int) ([]OutboxRow, error) {
		f := p.Filter.forOutboxStore()
		f.After = after
		f.Limit = limit
		return outboxPageStates[p.Filter.State].read(ctx, b, f)
	})
}

// read returns the list's first f.Limit rows after f.After, in order of their numbers. The store filters by one
// state at a time, so read gets a full page for each stored state, and merges the pages.
func (l outboxPageState) read(ctx context.Context, b *Box, f outboxstore.Filter) (rows []OutboxRow, _ error) {
	for _, state := range l.states {
		f.State = state
		page, err := l.readState(ctx, b, f)
		if err != nil {
			return nil, err
		}
		rows = append(rows, page...)
	}

	slices.SortStableFunc(rows, func(a, b OutboxRow) int { return cmp.Compare(a.Seq, b.Seq) })

	// Each state has its own query, so a row that a forwarder claims between two queries appears in both results.
	rows = slices.CompactFunc(rows, func(a, b OutboxRow) bool { return a.Seq == b.Seq })
	return rows[:min(len(rows), f.Limit)], nil
}

// readState returns up to f.Limit rows that match f and l.keep. The store cannot apply l.keep, so readState reads
// pages until it has enough rows.
func (l outboxPageState) readState(ctx context.Context, b *Box, f outboxstore.Filter) (rows []OutboxRow, _ error) {
	limit := f.Limit
	// l.keep may reject most rows, so read full pages.
	if l.keep != nil {
		f.Limit = outboxstore.MaxPage
	}

	for {
		page, err := b.outbox.List(ctx, f)
		if err != nil {
			return nil, err
		}

		named, err := b.nameOutboxStates(ctx, page)
		if err != nil {
			return nil, err
		}

		for _, row := range named {
			f.After = row.Seq
			if l.keep != nil && !l.keep(row) {
				continue
			}

			rows = append(rows, row)
			if len(rows) == limit {
				return rows, nil
			}
		}

		if len(page) < f.Limit {
			return rows, nil
		}
	}
}

// nameOutboxStates adds the state to each row. The store's row does not show whether its message is due, blocked or
// paused.
func (b *Box) nameOutboxStates(ctx context.Context, page []outboxstore.Row) ([]OutboxRow, error) {
	rows := make([]Row, len(page))
	for i, r := range page {
		rows[i].Row = msgrow.Row{
			Seq:      r.Seq,
			State:    string(r.State),
			Topic:    r.Envelope.Topic,
			Attempts: r.Rejections,
			At:       r.Envelope.DueAt,
		}

		// The store reports a canceled row as forwarded.
		if r.Canceled && r.State == outboxstore.Forwarded {
			rows[i].State = "canceled"
		}
	}

	if err := b.completeOutboxRows(ctx, rows); err != nil {
		return nil, err
	}

	named := make([]OutboxRow, len(page))
	for i, r := range page {
		named[i] = OutboxRow{Row: r, StateName: rows[i].StateName()}
	}

	return named, nil
}
