package console

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

// This file serves the Find page, which the search box in the page header opens. It first looks the text up as a
// message ID and an idempotency key. If that finds nothing, find_contents.go searches payloads and correlation IDs.

const findTitle = "Find a message"

// serveFind serves the Find page. The parameter "id" holds the text of the search box.
func (c *console) serveFind(w http.ResponseWriter, r *http.Request, a Access) {
	v := r.URL.Query()
	if err := rejectRepeated(v, "id", "key", "tenant", "consumer"); err != nil {
		c.writeError(w, r, a, http.StatusBadRequest, "Invalid search", err.Error())
		return
	}

	asked := inbox.Lookup{
		MessageID:      v.Get("id"),
		IdempotencyKey: v.Get("key"),
		Tenant:         v.Get("tenant"),
		Consumer:       v.Get("consumer"),
	}

	// Without an ID or a key, the page shows only the form.
	hasQuery := asked.MessageID != "" || asked.IdempotencyKey != ""
	data := map[string]any{"Lookup": asked, "Asked": hasQuery}
	if !hasQuery {
		c.writePage(w, r, a, "find", findTitle, data)
		return
	}

	data["Filters"] = c.filterLinksFor(asked)

	// The lookups and the search of contents share the time limits of one search.
	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()
	contents, whyNotSearched := c.newContentSearch(asked, a, time.Now().Add(c.cfg.Timeout/2))

	// Text that is too long for an ID can still be in a payload.
	if err := asked.Validate(); err != nil && contents == nil {
		// The lookup's error would name the limit of an ID, which is lower than that of this user's search box.
		if maySeePayloads(a) && len(asked.MessageID) > search.MaxText {
			err = fmt.Errorf("the text has %d bytes; use at most %d", len(asked.MessageID), search.MaxText)
		}

		c.writeError(w, r, a, http.StatusBadRequest, "Invalid search", err.Error())
		return
	}

	if contents != nil {
		if err := contents.resumeFrom(v); err != nil {
			c.writeError(w, r, a, http.StatusBadRequest, "Invalid search", err.Error())
			return
		}
	}

	// The first page of a continued search has already made the lookups.
	if contents == nil || !contents.Continued {
		found, matched, err := c.findFirst(ctx, lookupsFor(asked))
		if err != nil {
			c.writeQueryError(ctx, w, r, a, err)
			return
		}

		if len(found) > 0 {
			data["Findings"] = viewFindings(found)
			data["Matched"] = matched
			data["Named"] = matched.MessageID == "" // after a search by key, each result names its message ID

			// The text can be in other messages too. A chain of messages often has its first message's ID as the
			// correlation ID.
			if contents != nil {
				data["SearchContents"] = contents.Next()
			}

			c.writePage(w, r, a, "find", findTitle, data)
			return
		}
	}

	if contents == nil {
		data["NotSearched"] = whyNotSearched
		c.writePage(w, r, a, "find", findTitle, data)
		return
	}

	c.searchAndRespond(ctx, w, r, a, contents, data)
}

// searchAndRespond runs the search of contents until ctx times out at the latest, and responds with the Find page. It
// adds the results to data.
func (c *console) searchAndRespond(
	ctx context.Context, w http.ResponseWriter, r *http.Request, a Access, contents *contentSearch, data map[string]any,
) {
	// After a timeout, the page shows the matches so far and a link to continue, unless that link would only repeat
	// this request.
	err := contents.run(ctx)
	hasAdvanced := contents.Searched > 0 || !contents.Continued
	canContinue := timedOut(ctx, err) && hasAdvanced
	if err != nil && !canContinue {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	// As in a list, a separate timeout leaves time to show the results of the search.
	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	data["Search"] = contents
	data["Results"], err = c.readResults(ctx, contents, a)
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	c.writePage(w, r, a, "find", findTitle, data)
}

// lookupsFor returns the valid lookups for a user's request, in order of preference. The search box puts its text in
// MessageID, so each of its [searchTexts] is tried as an ID, and then as an idempotency key.
func lookupsFor(asked inbox.Lookup) []inbox.Lookup {
	lookups := []inbox.Lookup{asked} // a real ID can have outer spaces
	for _, text := range searchTexts(asked.MessageID) {
		byID := asked
		byID.MessageID = text

		byKey := asked
		byKey.MessageID = ""
		byKey.IdempotencyKey = text

		lookups = append(lookups, byID, byKey)
	}

	lookups = slices.DeleteFunc(lookups, func(l inbox.Lookup) bool { return l.Validate() != nil })
	return slices.Compact(lookups)
}

// findFirst runs lookups until one finds a message. It returns the findings and that lookup.
func (c *console) findFirst(ctx context.Context, lookups []inbox.Lookup) ([]inbox.Finding, inbox.Lookup, error) {
	for _, l := range lookups {
		found, err := c.readFindings(ctx, l)
		if err != nil {
			return nil, inbox.Lookup{}, err
		}
		if len(found) > 0 {
			return found, l, nil
		}
	}

	return nil, inbox.Lookup{}, nil
}

// readFindings returns the states of the messages that l selects, first in the inbox and then in the outbox. Outbox
// messages have no consumer, so the outbox is skipped if l names one.
func (c *console) readFindings(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, error) {
	var in, out []inbox.Finding
	err := c.eachBox(ctx, func(ctx context.Context, b *box) (err error) {
		if b == c.inbox {
			in, err = c.cfg.Inbox.Find(ctx, l)
		} else if l.Consumer == "" {
			out, err = c.cfg.Outbox.Find(ctx, l)
		}
		return err
	})
	return append(in, out...), err
}
