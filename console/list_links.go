package console

import (
	"html/template"
	"slices"
)

// A cursor only leads forward, and the server retains no state. To let a search link back to its earlier matches,
// each link therefore carries the cursors of the earlier pages that had any.

const (
	// earlierPagesParam is the URL parameter that holds the cursors of a search's earlier pages with
	// matches. The cursor of the first page is empty.
	earlierPagesParam = "earlier"
	// maxEarlierBytes limits the bytes of that parameter, because proxies reject long URLs.
	maxEarlierBytes = 2 << 10
)

// pageLinks holds the query strings that lead to other pages of a list. Each can be empty.
type pageLinks struct{ Earlier, Next template.URL }

// pageLinksOf returns the links of page p, which the filter f has selected. earlier holds the cursors
// of the earlier pages with matches, from the URL. Only a search links back to those pages.
func pageLinksOf(f filter, earlier []string, p listPage) (links pageLinks) {
	// Ignore the URL's cursors without a search, and on the first page, which has no earlier pages.
	if !f.Search.Active() || !f.Continued() {
		earlier = nil
	}

	// An empty cursor leads to the first page, whose link needs neither parameter.
	link := func(after string, earlier []string) template.URL {
		v := f.values()
		if after != "" {
			v.Set("after", after)
			v[earlierPagesParam] = limitCursors(earlier)
		}
		return template.URL(v.Encode())
	}

	// The link back goes to the latest of the earlier pages, and carries the cursors before that one.
	if last := len(earlier) - 1; last >= 0 {
		links.Earlier = link(earlier[last], earlier[:last])
	}

	// If this page has matches, the next page links back to it.
	if f.Search.Active() && len(p.Rows) > 0 {
		var current string
		if f.Continued() {
			current = f.After.String()
		}
		earlier = append(slices.Clip(earlier), current)
	}

	if p.Next != "" {
		links.Next = link(p.Next, earlier)
	}

	return links
}

// limitCursors drops cursors from the middle, until those after the first fit in maxEarlierBytes bytes. It retains the
// latest ones for stepping back, and the first, from which every match can be reached again.
func limitCursors(cursors []string) []string {
	size := 0
	for i := len(cursors) - 1; i > 0; i-- {
		size += len("&"+earlierPagesParam+"=") + len(cursors[i])
		if size > maxEarlierBytes {
			return slices.Concat(cursors[:1], cursors[i+1:])
		}
	}
	return cursors
}
