package console

import (
	"cmp"
	"context"
	"fmt"
	"html/template"
	"net/http"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/operator/search"
)

// messageURL returns the relative URL of a stored message. A replay changes the message's number, so the URL also has
// its ID, and its consumer or outbox topic. With those, movedURL finds the message from an outdated link.
func messageURL(f inbox.Finding) template.URL {
	identity := queryString("id", f.MessageID, "consumer", f.Consumer)
	if f.Consumer == "" {
		identity = queryString("id", f.MessageID, "topic", f.Topic)
	}
	return template.URL(fmt.Sprintf("%s/%d?%s", boxOf(f), f.Seq, identity))
}

// URL returns the relative URL of the row's page.
func (r row) URL() template.URL {
	return messageURL(inbox.Finding{Seq: r.Seq, MessageID: r.MessageID, Consumer: r.Consumer(), Topic: r.TopicName()})
}

// movedURL returns the current URL of a message whose number in the request r no longer exists, as after a replay. It
// looks the message up by the ID, and the consumer or topic, that messageURL put into the query string. If no stored
// message matches, it returns the URL of the Find page for that ID. It returns errMessageNotFound if r has no valid
// message ID.
func movedURL(ctx context.Context, c *console, b *box, r *http.Request) (template.URL, error) {
	v := r.URL.Query()
	l := inbox.Lookup{MessageID: v.Get("id")}
	if l.Validate() != nil {
		return "", errMessageNotFound
	}

	found, err := c.readFindings(ctx, l)
	if err != nil {
		return "", err
	}

	owner := cmp.Or(v.Get("consumer"), v.Get("topic"))
	for _, f := range found {
		sameMessage := boxOf(f) == b.name && f.MessageID == l.MessageID && cmp.Or(f.Consumer, f.Topic) == owner

		// A finding without a number has no page. StateEdited is the saved original of an edit, and not the
		// message itself.
		if sameMessage && f.Seq != 0 && f.State != inbox.StateEdited {
			return messageURL(f), nil
		}
	}

	return "find?" + queryString("id", l.MessageID), nil
}

// correlationQuery returns the query string that lists the messages with the correlation ID in metadata.
// It returns "" if there is no ID that a search accepts.
func correlationQuery(metadata map[string]string) template.URL {
	id := metadata[delivery.CorrelationKey]
	f := searchEverywhere(search.Query{Metadata: delivery.CorrelationKey + "=" + id})

	if id == "" || !isValidSearch(f.Search) {
		return ""
	}
	return f.Query()
}
