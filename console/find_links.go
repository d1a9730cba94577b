package console

import (
	"html/template"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// filterLink leads from a search that has found nothing to a list that has the same text in one of its filters.
type filterLink struct {
	Box   string // "inbox" or "outbox"
	Query template.URL
	Label string
}

// filterLinksFor returns the links to the filters for errors and tenants, which the search box does not cover. It
// omits a filter that cannot match the text, and returns nil for a request that is not from the search box.
func (c *console) filterLinksFor(asked inbox.Lookup) (links []filterLink) {
	isFromSearchBox := asked == inbox.Lookup{MessageID: asked.MessageID}
	text := strings.TrimFunc(asked.MessageID, search.IsSpace)
	if !isFromSearchBox || text == "" {
		return nil
	}

	for _, field := range []struct {
		param, phrase string
		maxBytes      int
	}{
		{param: "error", phrase: "In the errors of the ", maxBytes: outboxstore.MaxErrorLength},
		{param: "tenant", phrase: "As a tenant in the ", maxBytes: inbox.MaxID},
	} {
		if inbox.TextFault(text, field.maxBytes) != "" {
			continue
		}

		for _, b := range []*box{c.inbox, c.outbox} {
			if b == nil {
				continue
			}
			query := queryString("state", anyState, field.param, text)
			links = append(links, filterLink{Box: b.name, Query: query, Label: field.phrase + b.name})
		}
	}

	return links
}
