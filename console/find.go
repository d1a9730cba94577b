package console

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// maxKeySearch limits a search by idempotency key. If no deduplication record has the key, the search
// scans at most this many dead messages and this many retrying messages, so it can miss a match.
// The limit applies only without the optional indexes on inbox_stored and outbox_messages (migration 5), and not to the
// CLI's find.
const maxKeySearch = 10_000

// serveFind serves the search by message ID or idempotency key.
func (c *console) serveFind(w http.ResponseWriter, r *http.Request, a Access) {
	v := r.URL.Query()
	l := inbox.Lookup{
		MessageID:      v.Get("id"),
		IdempotencyKey: v.Get("key"),
		Tenant:         v.Get("tenant"),
		Consumer:       v.Get("consumer"),
		Latest:         maxKeySearch,
	}

	// Without an ID or a key, the page shows only the form. The list of findings links to each stored message except
	// "Self", the one whose page is open. This page belongs to no message, so "Self" is empty.
	hasQuery := l.MessageID != "" || l.IdempotencyKey != ""
	data := map[string]any{"Self": "", "Lookup": l, "Asked": hasQuery}
	if !hasQuery {
		c.writePage(w, r, a, "find", "Find a message", data)
		return
	}

	ctx, cancel := context.WithTimeout(r.Context(), c.cfg.Timeout)
	defer cancel()

	// err is checked below, after the validation, so that an invalid lookup gets its own error page.
	found, l, err := c.findUserInput(ctx, l)

	// The page offers links that search payloads and correlation IDs for the same text. Text that is not a valid
	// ID can still be in a payload, so the error page has those links too.
	knownID := len(found) > 0 && l.MessageID != ""
	data["Offers"] = searchOffers(cmp.Or(l.MessageID, l.IdempotencyKey), knownID, a)

	// The stores reject an invalid lookup too, but their error would be reported as a failed query.
	if validationErr := l.Validate(); validationErr != nil {
		data["Why"] = validationErr.Error()
		c.render(w, r, a, http.StatusBadRequest, "refused", "Invalid search", data)
		return
	}
	if err != nil {
		c.writeQueryError(ctx, w, r, a, err)
		return
	}

	data["Findings"] = found
	data["Named"] = l.MessageID == "" // after a search by key, each result names its message ID
	data["Lookup"] = l
	c.writePage(w, r, a, "find", "Find a message", data)
}

// findUserInput runs a lookup that a user has typed. If its message ID is not found, it tries that text without
// surrounding spaces, and then as an idempotency key. It also returns the lookup that the page should show, which
// is the one that found the message, if any did.
func (c *console) findUserInput(ctx context.Context, l inbox.Lookup) ([]inbox.Finding, inbox.Lookup, error) {
	found, err := c.readFindings(ctx, l)
	if err != nil {
		return found, l, err
	}
	if len(found) > 0 || l.MessageID == "" {
		return found, l, nil
	}

	// The ID may have been pasted with surrounding spaces.
	if trimmed := strings.TrimSpace(l.MessageID); trimmed != "" && trimmed != l.MessageID {
		l.MessageID = trimmed
		found, err = c.readFindings(ctx, l)
		if err != nil {
			return found, l, err
		}
		if len(found) > 0 {
			return found, l, nil
		}
	}

	// The search box in the page header also accepts an idempotency key.
	byKey := l
	byKey.MessageID = ""
	byKey.IdempotencyKey = l.MessageID
	found, err = c.readFindings(ctx, byKey)
	if len(found) > 0 {
		l = byKey
	}

	return found, l, err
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
