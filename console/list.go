package console

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator"
)

// This file serves a list of messages. The page needs its rows, and adds payload previews, counts for the tabs,
// and pauses as far as time allows. A row's hold takes separate queries. It says whether a pause or an ordering key
// keeps the message from starting.

// listHandler returns the handler that lists the messages of b in one state.
func (c *console) listHandler(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		began := time.Now()
		requested, t, err := parseListFilter(b, r.URL.Query(), began)
		if err != nil {
			c.writeInvalidFilter(w, r, a, err)
			return
		}
		if !requested.isPermittedFor(a) {
			c.writeForbidden(w, r, a, "") // this request only reads, so there is no attempted change to log
			return
		}

		var p listPage
		f := requested // becomes the filter that selected p

		const excerpts = 2 * pageSize // the scan of the retrying list can find a message twice
		search := newSearcher(c, b, requested, c.cfg.Timeout/2, excerpts)

		// A search calls the application's Config.Payload. It therefore runs before the transaction below, which would
		// hold a connection during those calls. Its separate timeout leaves time to show the results.
		if search != nil {
			ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
			defer cancel()

			p, f, err = readPageOrTrimmed(ctx, b, t, requested, search)

			// A search that times out after some progress has a cursor, so the page shows its matches and a link to
			// continue.
			canContinue := p.Next != "" && timedOut(ctx, err)
			if err != nil && !canContinue {
				c.writeQueryError(ctx, w, r, a, err)
				return
			}
		}

		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		var sources []previewSource
		var previewsErr error

		// These queries share one transaction, which saves round trips. The page can do without previews, so their
		// error is held apart, in previewsErr.
		err = b.statements.InSharedReadTx(ctx, func(ctx context.Context) error {
			if search == nil {
				var err error
				p, f, err = readPageOrTrimmed(ctx, b, t, requested, search)
				if err != nil {
					return err
				}
			}

			// Only these lists have dead messages.
			if t.State == "dead" || t.State == operator.AnyState {
				if err := markRows(ctx, p.Rows, b.MarkRisks); err != nil {
					return err
				}
			}
			if err := markRows(ctx, p.Rows, b.MarkHolds); err != nil {
				return err
			}

			sources, previewsErr = c.readPreviewSources(ctx, b, p.Rows, a)
			return nil
		})

		// After a timeout, the page shows what was read, with a warning.
		hasTimedOut := timedOut(ctx, err)
		if err != nil && !hasTimedOut {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}

		previews := c.buildPreviews(ctx, sources, previewsErr)

		counts := map[string]string{}
		for state, n := range c.tabCounts(ctx, b, f, began.Add(tabCountsWait)) {
			// The counts come from a cache. Correct that of the current tab, so that it does not contradict the
			// rows below it.
			if state == t.State && !f.Continued() {
				wholeList := p.Next == "" && !hasTimedOut
				n = n.correctedByPage(len(p.Rows), wholeList)
			}
			counts[state] = n.String()
		}

		paused, err := c.pausesAffecting(ctx, b, f.Consumer, f.Topic)
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}

		// After a timeout, the rows may lack their risks. The confirmation page reads them again.
		actions := listActions(b, t, a)
		if hasTimedOut || slices.ContainsFunc(p.Rows, row.hasRisks) {
			actions = withReplayConfirmed(actions)
		}

		title := strings.ToUpper(b.name[:1]) + b.name[1:]
		c.writePage(w, r, a, "list", title, map[string]any{
			"Box":      b.name,
			"Tabs":     tabBarFor(b, t, f),
			"Tab":      t,
			"Filter":   f,
			"Page":     p,
			"Late":     hasTimedOut,
			"Actions":  actions,
			"Links":    pageLinksOf(f, r.URL.Query()[earlierPagesParam], p),
			"Counts":   counts,
			"Search":   search,
			"Previews": previews,
			"Pauses":   paused,
		})
	}
}

// parseListFilter returns the filter and the tab that a list's URL selects.
func parseListFilter(b *box, v url.Values, now time.Time) (filter, tab, error) {
	f, err := parseFilter(v, now)
	if err != nil {
		return filter{}, tab{}, err
	}

	t, known := lookupTab(b, f.State)
	if !known {
		return filter{}, tab{}, fmt.Errorf("the %s has no state %q", b.name, inbox.Clean(f.State, maxQuotedBytes))
	}
	if err := f.checkSupportedBy(t); err != nil {
		return filter{}, tab{}, err
	}

	f.State = t.State // the URL may have no state, or one without a tab; see stateAliases
	return f, t, nil
}

// readPageOrTrimmed reads a page of a list. If f selects no message, it tries again without spaces
// around the consumer, topic and tenant. It also returns the filter that it used last. A page that is
// returned with an error has the rows that were read before that error.
func readPageOrTrimmed(
	ctx context.Context, b *box, t tab, f filter, search *searcher,
) (listPage, filter, error) {
	p, err := readPage(ctx, b, t, f, search)
	if err != nil {
		return p, f, err
	}

	// If a search has read any message, the names are correct, and only the search text has not matched.
	selectsNothing := len(p.Rows) == 0 && (search == nil || search.Searched == 0)
	if !selectsNothing || f == f.withTrimmedNames() {
		return p, f, nil
	}

	f = f.withTrimmedNames()
	p, err = readPage(ctx, b, t, f, search)
	return p, f, err
}
