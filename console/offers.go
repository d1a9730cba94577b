package console

import (
	"html/template"
	"strings"
	"unicode"

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/search"
)

// The search box in the page header looks up only message IDs and idempotency keys. A user may have typed
// something else, such as an order number. The Find page therefore shows offers: links that search the payloads
// or the correlation IDs of all stored messages for the same text.

// searchOffer holds further searches for text from the header's box.
type searchOffer struct {
	Text                 string
	Payload, Correlation template.URL // query strings of lists; empty if the search is not offered
	Bare                 bool         // Text lacks the punctuation that was typed around it; the page also offers it as an ID
}

// searchOffers returns the searches that the Find page offers for typed text, with the permissions a.
//
// knownID reports that the text is the ID of a message that was found. The payload search is then not offered. The
// correlation search still is, because a chain of messages often uses its first message's ID as the correlation ID.
func searchOffers(typed string, knownID bool, a Access) (all []searchOffer) {
	typed = strings.TrimFunc(typed, search.IsSpace)

	if typed == "" || !isValidSearch(search.Query{Payload: typed}) {
		return nil
	}

	first := searchOfferOf(typed, a)
	if knownID {
		first.Payload = ""
	}
	if first.Payload != "" || first.Correlation != "" {
		all = append(all, first)
	}

	// Also offer the text without the punctuation around it, such as quotes.
	bare := strings.TrimFunc(typed, func(r rune) bool {
		return search.IsSpace(r) || unicode.IsPunct(r) || unicode.IsSymbol(r)
	})
	hasPunctuationAround := bare != typed && bare != ""
	if !knownID && hasPunctuationAround {
		second := searchOfferOf(bare, a)
		second.Bare = true
		all = append(all, second)
	}

	return all
}

// searchOfferOf returns the links for text. A link is empty if the user may not search contents, or if the search
// would be rejected as invalid.
func searchOfferOf(text string, a Access) searchOffer {
	link := func(q search.Query) template.URL {
		f := filter{Search: q}
		if f.isPermittedFor(a) && isValidSearch(q) {
			return f.Everywhere()
		}
		return ""
	}

	return searchOffer{
		Text:        text,
		Payload:     link(search.Query{Payload: text, IgnoreCase: true}),
		Correlation: link(search.Query{Metadata: delivery.CorrelationKey + "=" + text, IgnoreCase: true}),
	}
}
