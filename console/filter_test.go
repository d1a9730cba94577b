package console_test

import (
	"context"
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// An unsupported or malformed filter is rejected. Ignoring it would select every message.
func TestE1_NoFilterIsIgnored(t *testing.T) {
	t.Run("age of retrying messages", func(t *testing.T) {
		b := onSQLite(t)
		_, _, err := inboxtest.Protocol(b.inbox).Postpone(t.Context(), delivery.Postponed{Key: inbox.Key{Consumer: "billing", MessageID: "m"}, UUID: "m", Topic: "orders", Error: "no server"},
			func(int) time.Duration { return time.Hour })
		require.NoError(t, err)
		b.send(t, b.form(t, "change", "box=inbox&state=retrying&action=give-up&all=1&older=7d"))
		require.Empty(t, b.dead(t), "it has failed just now")
	})

	t.Run("topic of handled messages", func(t *testing.T) {
		b := onSQLite(t)
		require.NoError(t, b.inbox.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
			_, err := b.inbox.TryBegin(ctx, inbox.Key{Consumer: "billing", MessageID: "handled"})
			return err
		}))
		page := b.get(t, "inbox?state=processed", http.StatusOK)
		b.get(t, "inbox?state=processed&topic=other", http.StatusBadRequest)
		require.False(t, strings.Contains(page, "find?id=handled") && strings.Contains(page, `name="topic"`), "a field that selects nothing")
	})

	t.Run("malformed address", func(t *testing.T) {
		b := onSQLite(t)
		b.die(t, "billing", "m", "no rate")
		for _, path := range []string{"inbox?error=100%", "confirm?box=inbox&action=discard&all=1&error=100%", "failures?consumer=a;b"} {
			b.get(t, path, http.StatusBadRequest)
		}
	})

	t.Run("names with spaces at their ends", func(t *testing.T) {
		b := onSQLite(t)
		b.die(t, "billing ", "m\n", "no rate")
		page := b.get(t, "", http.StatusOK)
		link := regexp.MustCompile(`href="\./(inbox\?state=dead&[^"]*)"`).FindStringSubmatch(page)
		require.NotNil(t, link)
		require.NotContains(t, b.get(t, html.UnescapeString(link[1]), http.StatusOK), "No message ")
		require.Contains(t, b.get(t, "find?id=m%0A", http.StatusOK), "Found by message ID")
	})
}

// E1: links keep the filter, and lead to the message that they name.
func TestE1_LinksKeepWhatTheyAreAbout(t *testing.T) {
	t.Run("back to the list", func(t *testing.T) {
		b := onSQLite(t)
		b.die(t, "billing", "m", "no rate")
		page := b.get(t, "inbox?state=dead&consumer=billing&error=rate", http.StatusOK)
		_, form, _ := strings.Cut(page, `class="rows">`)
		answer := b.post(t, "change", http.StatusOK, append(fields(form), "seq", "1", "action", "replay")...)

		back := regexp.MustCompile(`href="([^"]*)">Back to the list`).FindStringSubmatch(answer)
		require.NotNil(t, back)
		require.Contains(t, back[1], "consumer=billing")
		require.Contains(t, back[1], "error=rate")
	})

	t.Run("another state", func(t *testing.T) {
		b := onSQLite(t)
		page := b.get(t, "inbox?state=dead&consumer=billing&group="+url.QueryEscape("no rate"), http.StatusOK)
		tab := regexp.MustCompile(`href="([^"]*)"[^>]*>Retrying[ <]`).FindStringSubmatch(page)
		require.NotNil(t, tab)
		require.Contains(t, tab[1], "group=")
	})

	t.Run("same number in the other box", func(t *testing.T) {
		b := onSQLite(t)
		b.die(t, "billing", "m", "no rate")
		b.stage(t, "orders", "m")
		require.Contains(t, b.get(t, "inbox/1", http.StatusOK), `href="../outbox/1?`)
	})
}

// A request for the console's prefix without a trailing slash is not redirected to the site's root.
func TestE1_MountedWithoutSlash(t *testing.T) {
	b := onSQLite(t)
	page, err := console.New(b.cfg)
	require.NoError(t, err)
	recorder := httptest.NewRecorder()
	http.StripPrefix("/messages", page).ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/messages", nil))
	require.NotEqual(t, "/", recorder.Header().Get("Location"), recorder.Code)
}

// Applications often strip the prefix with its trailing slash, as for http.FileServer. The console's
// links must still work.
func TestE1_PrefixStrippedWithItsSlash(t *testing.T) {
	b := onSQLite(t)
	page, err := console.New(b.cfg)
	require.NoError(t, err)
	mux := http.NewServeMux()
	mux.Handle("/messages/", http.StripPrefix("/messages/", page))

	for _, path := range []string{"/messages/", "/messages/inbox", "/messages/style.css"} {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
		require.Equal(t, http.StatusOK, w.Code, "%s leads to %q", path, w.Header().Get("Location"))
	}
}

// Applications often use the end of the year 9999 for "never". Pagination works for that due time.
func TestE1_PagesOfMessagesThatAreNeverDue(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		never := make([]outboxstore.Envelope, 60)
		for i := range never {
			never[i] = outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(fmt.Sprint("m-", i), nil), DueAt: time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)}
		}

		_, err := b.outbox.AppendOwn(t.Context(), never...)
		require.NoError(t, err)
		next := regexp.MustCompile(`rel="next" href="\./([^"]+)"`).FindStringSubmatch(b.get(t, "outbox?state=scheduled", http.StatusOK))
		require.NotNil(t, next)

		page := b.get(t, html.UnescapeString(next[1]), http.StatusOK)
		require.Equal(t, 10, strings.Count(page, "<tr data-row>"), "of 60 the first page has shown 50")
	})
}
