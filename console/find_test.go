package console_test

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
)

// find returns the page that the search box opens for typed text.
func (b *bench) find(t *testing.T, typed string) string {
	t.Helper()
	return b.get(t, "find?id="+url.QueryEscape(typed), http.StatusOK)
}

// verdict returns the sentence in which the Find page sums up its result.
func verdict(page string) string {
	sentence := matches(`role="status">(.*)</p>`, page)[0]
	return html.UnescapeString(strings.NewReplacer("<bdi>", "", "</bdi>", "").Replace(sentence))
}

// followSearch returns the first page of a search and every page that continues it.
func (b *bench) followSearch(t *testing.T, typed string) (pages []string) {
	t.Helper()

	pages = append(pages, b.find(t, typed))
	for {
		last := pages[len(pages)-1]
		next := linkTo(last, "Continue searching") + linkTo(last, "Next page")
		if next == "" {
			return pages
		}
		pages = append(pages, b.get(t, next, http.StatusOK))
	}
}

func TestE13_SearchBoxFindsPastedText(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.dieWith(t, "first", `{"order":526,"email":"Billing@Example.com"}`)
		b.dieWith(t, "second", `{"order":527,"email":"sales@example.com"}`)

		for typed, matched := range map[string]string{
			"billing@example.com":               "billing@example.com",
			"<billing@example.com>,":            "billing@example.com",
			"“BILLING@example.com”,\u00a0":      "BILLING@example.com",
			"Ann <billing@example.com>":         "billing@example.com",
			`"Lee, Ann" <billing@example.com>;`: "billing@example.com",
			"Ann < billing@example.com >":       "billing@example.com",
			"Ann <mailto:billing@example.com>":  "billing@example.com",
			"MAILTO:billing@example.com,":       "billing@example.com",
			"#526":                              "526",
			`"order":526`:                       `"order":526`,
			"checkout-FIRST":                    "checkout-FIRST",
			"(checkout-first)":                  "checkout-first",
		} {
			page := b.find(t, typed)
			require.Equal(t, []string{"first"}, listedIDs(page), typed)
			require.Equal(t, "1 message matches “"+matched+"”.", verdict(page), typed)
		}
	})
}

func TestE13_SearchBoxListsBothBoxesTogether(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.storeBoth(t, "canceled", "526", time.Now().Add(time.Hour))
		_, err := b.inbox.Cancel(t.Context(), "billing", "canceled")
		require.NoError(t, err)
		b.storeBoth(t, "longer", "4526", time.Now().Add(2*time.Hour))

		page := b.find(t, "526")

		require.Equal(t, []string{"canceled", "canceled", "longer", "longer"}, listedIDs(page), "whole words come first")
		require.Equal(t, []string{"scheduled", "canceled", "scheduled", "scheduled"}, matches(stateLabel, page))
		require.Equal(t, []string{"orders", "billing"}, matches(`data-label="(?:Consumer|Topic)">([^<]*)`, page)[:2])
		require.Contains(t, excerpts(page)[0], "<mark>526</mark>")
		require.Contains(t, page, ">in 1 h<")
	})
}

func TestE13_SearchBoxPrefersIDsAndKeys(t *testing.T) {
	b := onSQLite(t)
	b.dieWith(t, "first", "{}")
	b.dieWith(t, "second", `{"cause":"first"}`)

	page := b.find(t, "<first>")
	require.Equal(t, "Found by message ID “first”.", verdict(page))
	require.Empty(t, listedIDs(page))

	page = b.get(t, linkTo(page, "Also search payloads and correlation IDs"), http.StatusOK)
	require.Equal(t, []string{"second"}, listedIDs(page))
}

func TestE13_SearchBoxPrefersTheTextAsTyped(t *testing.T) {
	b := onSQLite(t)
	b.dieWith(t, "negative", "-5")
	for i := range 60 { // newer, and more than a page
		b.dieWith(t, fmt.Sprint("positive", i), "5")
	}

	pages := b.followSearch(t, "-5")

	require.Len(t, pages, 1)
	require.Equal(t, []string{"negative"}, listedIDs(pages[0]))
	require.Equal(t, "1 message matches “-5”.", verdict(pages[0]))
}

func TestE13_SearchBoxListsEveryMatchOnce(t *testing.T) {
	b := onSQLite(t)
	var want []string
	for i := range 110 {
		id := fmt.Sprint("m", i)
		b.storeBoth(t, id, "526", time.Time{})
		want = append(want, id, id)
	}

	for _, typed := range []string{"526", "#526"} {
		var got []string
		for _, page := range b.followSearch(t, typed) {
			got = append(got, listedIDs(page)...)
			require.NotContains(t, page, "reached its limit")
		}
		require.ElementsMatch(t, want, got, typed)
	}
}

func TestE13_ContinuedSearchBoxRetainsTheMatchedText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outlastSampler(t)
		b := slowSearch(t)
		b.cfg.Timeout = 6 * time.Second // one message per request
		b.mount(t)
		for i, payload := range []string{"#526", "526", "#526"} {
			b.dieWith(t, fmt.Sprint("m", i), payload)
		}

		pages := b.followSearch(t, "#526")

		require.Equal(t, []string{"m2", "m0"}, listedIDs(strings.Join(pages, "")))
		require.Contains(t, pages[0], "down to number 3. It has not started on the outbox.")
		require.Equal(t, "No further match so far.", verdict(pages[1]))
	})
}

func TestE13_ContinuedSearchBoxLosesNoMatchToAnEarlierText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		outlastSampler(t)
		b := slowSearch(t)
		b.cfg.Timeout = 6 * time.Second // one message per request
		b.mount(t)
		for i, payload := range []string{"order 526", "color #526fff", "order 526"} {
			b.dieWith(t, fmt.Sprint("m", i), payload)
		}

		pages := b.followSearch(t, "#526")

		require.Equal(t, []string{"m2", "m1", "m0"}, listedIDs(strings.Join(pages, "")))
		require.Equal(t, "1 message on this page matches “526”.", verdict(pages[1]))
	})
}

func TestE13_NextPageOfTheSearchBoxStopsWhenItIsFull(t *testing.T) {
	b := onSQLite(t)
	for i := range 110 {
		b.dieWith(t, fmt.Sprint("m", i), "526")
	}

	pages := b.followSearch(t, "#526")

	require.Contains(t, pages[1], "of 51 messages")
}

func TestE13_SearchBoxSaysNothingFoundOnlyAfterACompleteSearch(t *testing.T) {
	t.Run("complete", func(t *testing.T) {
		b := onSQLite(t)
		b.dieWith(t, "a", "527")

		for _, typed := range []string{"526", "#?", strings.Repeat("x", inbox.MaxID+1)} {
			require.Equal(t, "Nothing found.", verdict(b.find(t, typed)))
		}
	})

	t.Run("unreadable payload on an earlier page", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			outlastSampler(t)
			b := slowSearch(t)
			decodeSlowly := b.cfg.Payload
			b.cfg.Payload = func(topic string, msg *message.Message) string {
				payload := decodeSlowly(topic, msg)
				if msg.UUID == "newest" {
					panic("cannot decode")
				}
				return payload
			}
			b.cfg.Timeout = 6 * time.Second // one message per request
			b.mount(t)
			b.dieWith(t, "oldest", "527")
			b.dieWith(t, "newest", "526")

			pages := b.followSearch(t, "526")

			require.Greater(t, len(pages), 1)
			require.Equal(t, "No match among the messages that could be searched.", verdict(pages[len(pages)-1]))
		})
	})

	t.Run("unreadable payload", func(t *testing.T) {
		b := onSQLite(t)
		b.cfg.Payload = func(string, *message.Message) string { panic("cannot decode") }
		b.serve(t)
		b.dieWith(t, "a", "526")

		page := b.find(t, "526")
		require.Equal(t, "No match among the messages that could be searched.", verdict(page))
		require.Contains(t, page, "skipped the payloads of 1 of them")
		require.Equal(t, []string{"a"}, listedIDs(b.find(t, "Checkout-a")), "the correlation ID still matches")
	})

	t.Run("another consumer", func(t *testing.T) {
		b := onSQLite(t)
		b.dieWith(t, "a", "526")

		require.Equal(t, "No message has this ID or idempotency key.", verdict(b.get(t, "find?id=526&consumer=mailing", http.StatusOK)))
	})
}

func TestE13_SearchBoxRevealsNothingWithoutThePermission(t *testing.T) {
	b := onSQLite(t)
	b.access.Payloads = false
	paths := []string{"find?id=526", "find?id=Checkout-a", "find?id=526&inbox-below=9&outbox-below=9"}
	pages := func() (all []string) {
		for _, path := range paths {
			all = append(all, textBetween(b.get(t, path, http.StatusOK), "<main", "</main>"))
		}
		return all
	}
	withoutMessage := pages()

	b.dieWith(t, "a", "526")

	require.Equal(t, withoutMessage, pages())
	require.False(t, slices.ContainsFunc(withoutMessage, func(page string) bool { return strings.Contains(page, "Nothing found") }))
	require.Equal(t, "Found by message ID “a”.", verdict(b.find(t, "<a>")))
	require.NotContains(t, b.find(t, "a"), "Also search")
}

func TestE13_SearchBoxComparesOnlyRedactedPayloads(t *testing.T) {
	b := onSQLite(t)
	b.cfg.Payload = func(_ string, msg *message.Message) string {
		return strings.ReplaceAll(string(msg.Payload), "Secret", "***")
	}
	b.serve(t)
	b.dieWith(t, "a", "card Secret")

	require.Equal(t, "Nothing found.", verdict(b.find(t, "<secret>")))
	require.Equal(t, []string{"<mark>card</mark> ***"}, excerpts(b.find(t, "CARD")))

	page := b.find(t, "checkout-a")
	require.Contains(t, page, "card ***")
	require.NotContains(t, page, "Secret")
}

func TestE13_SearchBoxRejectsInvalidInput(t *testing.T) {
	b := onSQLite(t)
	for _, query := range []string{
		"id=a&inbox-below=x", "id=a&outbox-below=-1", "id=a&inbox-below=9&matched=1", "id=a&inbox-below=9&matched=-1",
		"id=%23a&matched=0", "id=a&key=b", "id=%FF",
	} {
		require.Contains(t, b.get(t, "find?"+query, http.StatusBadRequest), "Invalid search")
	}
}

func TestE13_SearchBoxNamesItsLengthLimit(t *testing.T) {
	b := onSQLite(t)
	path := "find?id=" + strings.Repeat("x", 1025)

	require.Contains(t, b.get(t, path, http.StatusBadRequest), "use at most 1024")

	b.access.Payloads = false
	require.Contains(t, b.get(t, path, http.StatusBadRequest), "at most 255", "this user can only look up IDs and keys")
}

func TestE9_SearchByIDOnlyLooksTheIDUp(t *testing.T) {
	b := onSQLite(t)
	b.dieWith(t, "a", "526")
	get, roundTrips, _ := countedPage(t, b.db, dialect.SQLite)

	get("/find?id=a")

	require.LessOrEqual(t, roundTrips.Load(), int64(7), "the round trips of Find in both stores")
}
