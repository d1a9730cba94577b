package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// list returns the handler that lists the messages of b in one state.
func (c *console) list(b *box) func(http.ResponseWriter, *http.Request, Access) {
	return func(w http.ResponseWriter, r *http.Request, a Access) {
		began := time.Now()
		f, err := parseFilter(r.URL.Query(), began)

		t, known := tabOf(b, f.State)
		if err == nil && !known {
			err = fmt.Errorf("the %s has no state %q", b.name, inbox.Clean(f.State, 32))
		}
		if err == nil {
			err = f.fits(t)
		}
		if err == nil && (f.Search.Active() || t.State == anyState) {
			err = b.contents.Err()
		}
		if err != nil {
			c.refuse(w, r, a, http.StatusBadRequest, "Invalid filter", err.Error())
			return
		}

		if !f.allows(a) {
			c.forbid(w, r, a, "")
			return
		}

		f.State = t.State
		var p page
		asked, s := f, newSearcher(c, b, f, c.cfg.Timeout/2, 2*pageSize) // a retrying list can find a message twice
		readPage := func(ctx context.Context) (err error) {
			f = asked
			p, err = c.page(ctx, b, t, f, s)
			if err == nil && len(p.Rows) == 0 && (s == nil || s.Searched == 0) && f != f.trimmed() {
				f = f.trimmed()
				p, err = c.page(ctx, b, t, f, s)
			}
			return err
		}

		if s != nil { // a separate timeout leaves time to show the results
			ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
			defer cancel()
			if err := readPage(ctx); err != nil && (p.Next == "" || !timedOut(ctx, err)) {
				c.failed(ctx, w, r, a, err)
				return
			}
		}

		ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
		defer cancel()

		var heads []head
		var marked bool
		var unread error // the error of the previews
		err = b.db.Share(ctx, func(ctx context.Context) (err error) {
			if s == nil {
				err = readPage(ctx)
			}

			unmarked := b.readMarks(ctx, p.Rows)
			marked = unmarked == nil

			if err = errors.Join(err, unmarked); err == nil {
				err = b.readHolds(ctx, p.Rows)
			}
			if err == nil {
				heads, unread = c.heads(ctx, b, p.Rows, a)
			}

			return err
		})

		if !marked { // canceled messages would look published
			p = page{}
		}

		late := timedOut(ctx, err)
		if err != nil && !late {
			c.failed(ctx, w, r, a, err)
			return
		}

		previews := c.previews(ctx, heads, unread)
		cut, err := c.cut(ctx, b, t, f)
		if err != nil && !timedOut(ctx, err) {
			c.failed(ctx, w, r, a, err)
			return
		}

		late = late || err != nil
		counts := map[string]string{}
		for state, n := range c.tabCounts(ctx, b, f, began.Add(countsWait)) {
			if state == t.State && f.after == (place{}) {
				n = n.reconciled(len(p.Rows), p.Next == "" && !late && !cut)
			}
			counts[state] = n.String()
		}

		c.show(w, r, a, "list", strings.ToUpper(b.name[:1])+b.name[1:], map[string]any{
			"Box": b.name, "Tabs": tabsWith(b, t, f), "Tab": t, "Filter": f, "Page": p, "Late": late, "Cut": cut, "Actions": confirmReused(c.offered(b, t, a), p.Rows...),
			"Links": pageLinksOf(f, r.URL.Query()[earlierPages], p), "Counts": counts, "Search": s, "Previews": previews, "Pauses": c.pausesAffecting(ctx, b, f.Consumer, f.Topic),
		})
	}
}

// cut reports whether a list of unfinished messages may be incomplete. Without migration 5, such a list
// scans only the first 10,000 messages that have an ordering key. They are sorted by that key.
func (c *console) cut(ctx context.Context, b *box, t tab, f filter) (bool, error) {
	if t.most != mostOpen || t.State == anyState {
		return false, nil
	}
	known, err := c.sample.now(ctx, c.pace.tabCounts)
	return slices.ContainsFunc(known.standings, func(s standing) bool {
		return s.Cut && (s.Consumer == "") == (b == c.out) && (f.Consumer == "" || f.Consumer == s.Consumer)
	}) && !b.listsByIndex(ctx), err
}

// listsByIndex reports whether the lists of unfinished messages use the indexes of migration 5.
func (b *box) listsByIndex(ctx context.Context) bool {
	if !b.hasOpenIndexed {
		return false
	}
	indexed, err := b.db.Indexed(ctx)
	if errors.Is(err, errors.ErrUnsupported) { // the driver needs a transaction
		return !b.db.LacksIndexes(ctx)
	}
	return indexed
}
