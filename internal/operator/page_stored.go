package operator

import (
	"context"
	"iter"
	"slices"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/msgrow"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
)

// This file lists the inbox's messages in the states that the store has no list method for. Most of those states are
// not stored in a column, so a list narrows its rows in steps, from the cheapest to the most expensive:
//   - candidatePages reads the rows that can have the state.
//   - keepCandidates applies the filter, and the state as far as it can be found for a whole page.
//   - The search, unless it is nil, compares payloads and metadata.
//   - currentFinding calls Find for each remaining row, because a redelivery from the broker may have changed its
//     state.
//
// Rows are held as inbox.Finding, the result type of Find, because that type has the rules that name a state.

// storedList lists the stored inbox messages with a state name, or all of them for "any".
type storedList string

// includes reports whether m has the state that l names.
func (l storedList) includes(m inbox.Finding) bool {
	return l == "any" || m.StateName() == string(l)
}

// StoredPage returns a page of the inbox's stored messages whose [inbox.Finding.StateName] is p.Filter.State, or of all
// of them if that is "any". It does not apply the filter's Group and MinAge, which select failures.
func (b *Box) StoredPage(ctx context.Context, p Page) (found []inbox.Finding, err error) {
	l := storedList(p.Filter.State)
	read := 0
	for page, err := range l.candidatePages(ctx, b.stateStatements(), p.After) {
		if err != nil {
			return nil, err
		}

		read += len(page)
		page, err = l.keepCandidates(ctx, b, p.Filter, page)
		if err != nil {
			return nil, err
		}

		for stored, err := range matchingRows(ctx, p.Search, page, func(m inbox.Finding) int64 { return m.Seq }) {
			if err != nil {
				return nil, err
			}

			current, err := b.currentFinding(ctx, stored)
			if err != nil {
				return nil, err
			}
			if !l.includes(current) {
				continue
			}

			p.reportMatch(current.Seq)
			found = append(found, current)
			if len(found) == p.Limit {
				return found, nil
			}
		}

		// A search reports its own progress for each candidate, but is silent for a page without candidates.
		searchIsSilent := p.Search == nil || len(page) == 0
		if searchIsSilent && p.OnScan != nil {
			p.OnScan(read)
		}
	}

	return found, nil
}

// candidatePages yields the rows after the given number that can have the list's state, in order of their numbers. Most
// rows are processed, so the lists for "processed" and "any" page through the whole table. The other lists first
// collect the numbers of their few rows, and then read those rows.
func (l storedList) candidatePages(ctx context.Context, statements *sqlrun.Runner, after int64) iter.Seq2[[]inbox.Finding, error] {
	if l == "processed" || l == "any" {
		return tablePages(ctx, statements, after)
	}

	return func(yield func([]inbox.Finding, error) bool) {
		seqs, err := l.candidateNumbers(ctx, statements)
		if err != nil {
			yield(nil, err)
			return
		}

		slices.Sort(seqs)
		seqs = slices.DeleteFunc(seqs, func(seq int64) bool { return seq <= after })

		for chunk := range slices.Chunk(seqs, inboxstore.MaxPage) {
			page, err := readStored(ctx, statements, chunk)
			if !yield(page, err) {
				return
			}
		}
	}
}

// tablePages yields all stored inbox rows after the given number, in order.
func tablePages(ctx context.Context, statements *sqlrun.Runner, after int64) iter.Seq2[[]inbox.Finding, error] {
	return func(yield func([]inbox.Finding, error) bool) {
		for {
			// list_inbox_page returns up to MaxPage rows whose numbers are greater than after, in ascending order.
			page, err := sqlrun.Query(ctx, statements, "list_inbox_page", []any{after, inboxstore.MaxPage}, scanStored)

			// Yield a copy, because the caller filters the page in place.
			if !yield(slices.Clone(page), err) {
				return
			}
			if len(page) < inboxstore.MaxPage {
				return
			}

			after = page[len(page)-1].Seq
		}
	}
}

// candidateNumbers returns the numbers of all rows that can have the list's state, unsorted. No index has these rows in
// order of their numbers, so a query cannot read only the next page.
func (l storedList) candidateNumbers(ctx context.Context, statements *sqlrun.Runner) ([]int64, error) {
	query := func(name string, args ...any) ([]int64, error) {
		return sqlrun.Query(ctx, statements, name, args, sqlrun.Column[int64])
	}

	switch l {
	case "canceled":
		return query("list_inbox_canceled")
	case "edited":
		// list_inbox_originals returns the rows whose consumer has the suffix of an original version; see scanStored.
		return query("list_inbox_originals")
	case "running":
		// list_inbox_in_state returns the rows whose state column has the given value.
		return query("list_inbox_in_state", "leased")
	}

	// Pending, blocked, paused and scheduled rows are all stored as "accepted".
	return query("list_inbox_in_state", "accepted")
}

// keepCandidates returns the rows of page that match f and have the list's state.
//
// It filters page in place, and updates the states of its rows.
func (l storedList) keepCandidates(ctx context.Context, b *Box, f Filter, page []inbox.Finding) ([]inbox.Finding, error) {
	page = slices.DeleteFunc(page, func(m inbox.Finding) bool {
		columns := msgrow.Row{Queue: m.Consumer, Topic: m.Topic, Tenant: m.Tenant, LastError: m.LastError}
		return f.excludes(Row{Row: columns})
	})

	// The row alone does not show whether a pending message is blocked or paused.
	if l == "pending" || l == "blocked" || l == "paused" {
		if err := b.states.SetPausedAndBlocked(ctx, page); err != nil {
			return nil, err
		}
	}

	return slices.DeleteFunc(page, func(m inbox.Finding) bool { return !l.includes(m) }), nil
}
