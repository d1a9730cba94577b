package operator

import (
	"context"
	"iter"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// The page files list messages in order of their numbers, as the CLI prints them. Unlike the lists of the console,
// they have no budget: they read until the page is full or the list ends. They return the rows of the stores, which
// have every field of a message except its payload.

// A Page asks for one page of a list.
type Page struct {
	Filter Filter
	Search *Search // nil matches every message

	After int64 // the page starts after this message number
	Limit int   // 1 to outboxstore.MaxPage

	// OnMatch, if not nil, gets the number of each message that a search adds to the page. A list that fails returns no
	// rows, so this is how a caller learns the matches of an interrupted search.
	OnMatch func(seq int64)
	// OnScan, if not nil, gets the number of rows that [Box.StoredPage] has read so far.
	OnScan func(rows int)
}

func (p Page) reportMatch(seq int64) {
	if p.Search != nil && p.OnMatch != nil {
		p.OnMatch(seq)
	}
}

// fillPage returns the first p.Limit candidates after p.After that match p.Search.
//
// readCandidates must return the next limit candidates after a number, in ascending order. It may return fewer only
// if there are no more, because a short result ends the search.
func fillPage[T any](ctx context.Context, p Page, seqOf func(T) int64,
	readCandidates func(after int64, limit int) ([]T, error),
) (rows []T, _ error) {
	if p.Search == nil {
		return readCandidates(p.After, p.Limit)
	}

	after := p.After
	for {
		// Few candidates may match, so read as many as the stores allow, regardless of the limit.
		candidates, err := readCandidates(after, outboxstore.MaxPage)
		if err != nil {
			return nil, err
		}

		for row, err := range matchingRows(ctx, p.Search, candidates, seqOf) {
			if err != nil {
				return nil, err
			}

			p.reportMatch(seqOf(row))
			rows = append(rows, row)
			if len(rows) == p.Limit {
				return rows, nil
			}
		}

		if len(candidates) < outboxstore.MaxPage {
			return rows, nil
		}

		after = seqOf(candidates[len(candidates)-1])
	}
}

// matchingRows yields the candidates that match s, or all of them if s is nil. An error ends the sequence. Unlike
// [Search.keepMatches], it stops reading as soon as the caller has enough rows.
//
// For a match, it calls s.OnRead only when the caller's loop asks for the next row. If the caller fails while it handles
// a match, a search that continues after the last row of OnRead therefore finds that match again.
func matchingRows[T any](ctx context.Context, s *Search, candidates []T, seqOf func(T) int64) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		if s == nil {
			for _, row := range candidates {
				if !yield(row, nil) {
					return
				}
			}
			return
		}

		seqs := make([]int64, len(candidates))
		for i, row := range candidates {
			seqs[i] = seqOf(row)
		}

		// The reader yields exactly one message for each number, in the same order, even if the row was deleted
		// meanwhile. The message m therefore belongs to candidates[i].
		i := 0
		for m, err := range s.box.contents.Messages(ctx, seqs) {
			if err != nil {
				yield(candidates[i], err)
				return
			}

			_, matches := s.matches(m)
			if matches && !yield(candidates[i], nil) {
				return
			}

			s.Searched++
			if s.OnRead != nil {
				s.OnRead(Row{Seq: seqs[i]})
			}
			i++
		}
	}
}
