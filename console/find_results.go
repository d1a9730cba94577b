package console

import (
	"context"
	"slices"
)

// searchResult is a message that a [contentSearch] has found, as the Find page lists it.
type searchResult struct {
	row

	Box     string // "inbox" or "outbox"
	Preview preview
}

// readResults returns the matches of both boxes as one list, with their states and previews. Whole words come first,
// and otherwise the latest messages.
func (c *console) readResults(ctx context.Context, s *contentSearch, a Access) ([]searchResult, error) {
	var results []searchResult
	for _, b := range s.Boxes {
		rows := b.matches[:min(len(b.matches), pageSize)]
		if len(rows) == 0 {
			continue
		}

		// A match in the payload is its own preview.
		withoutExcerpt := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.Match.Text != "" })

		var sources []previewSource
		var previewsErr error // the page can do without previews
		err := b.box.statements.InSharedReadTx(ctx, func(ctx context.Context) error {
			if err := markRows(ctx, rows, b.box.MarkHolds); err != nil {
				return err
			}

			sources, previewsErr = c.readPreviewSources(ctx, b.box, withoutExcerpt, a)
			return nil
		})
		if err != nil {
			return nil, err
		}

		previews := c.buildPreviews(ctx, sources, previewsErr)
		for _, r := range rows {
			results = append(results, searchResult{row: r, Box: b.box.name, Preview: previews[r.Seq].With(r.Match)})
		}
	}

	slices.SortStableFunc(results, func(a, b searchResult) int {
		if order := compareWholeWords(a.row, b.row); order != 0 {
			return order
		}
		return b.At.Compare(a.At)
	})
	return results, nil
}
