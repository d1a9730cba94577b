package console_test

import (
	"html"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// editAction returns the URL of the page's edit form, relative to the overview.
func editAction(t *testing.T, page string) string {
	t.Helper()
	form := regexp.MustCompile(`action="[./]*([^"]+)" class="edit"`).FindStringSubmatch(page)
	require.NotNil(t, form, page)
	return html.UnescapeString(form[1])
}

func TestReloadOfAnEditShowsTheCurrentState(t *testing.T) {
	onEach(t, func(t *testing.T, b *bench) {
		b.die(t, "billing", "a&b/ü", "no rate")
		b.stage(t, "orders", "o")
		_, err := b.db.Exec(`UPDATE outbox_messages SET state = 'dead', last_error = 'refused', finished_at = due_at`)
		require.NoError(t, err)

		for _, box := range []string{"inbox", "outbox"} {
			action := editAction(t, b.get(t, box+"/1", http.StatusOK))
			for range 2 {
				rejected := b.post(t, action, http.StatusBadRequest, "metadata", "[")
				require.Equal(t, action, editAction(t, rejected))
			}

			require.Contains(t, b.post(t, action, http.StatusOK, "payload", "[1]"), "was edited and re")

			page := b.post(t, action, http.StatusNotFound, "payload", "[2]")
			require.NotContains(t, page, "not found")
			require.Contains(t, page, "This request changed nothing.")
			require.Equal(t, 1, strings.Count(page, `class="state s-pending"`))
			require.Equal(t, 1, strings.Count(page, `class="state s-edited"`))

			page = b.get(t, action, http.StatusOK)
			require.Contains(t, page, `class="state s-pending"`)
			require.Equal(t, "[\n  1\n]", shownPayload(t, page))
		}

		b.get(t, "inbox/x/edit", http.StatusNotFound)
	})
}

// The second request of a double click can read the message before the first request edits it.
func TestConcurrentEditsSaveOnce(t *testing.T) {
	b := onSQLite(t)
	b.die(t, "billing", "m", "no rate")

	action := editAction(t, b.get(t, "inbox/1", http.StatusOK))
	pages := make([]string, 4)
	var requests sync.WaitGroup
	for i := range pages {
		request := b.form(t, action, "payload={}")
		recorder := httptest.NewRecorder()
		requests.Go(func() {
			b.mux.ServeHTTP(recorder, request)
			pages[i] = recorder.Body.String()
		})
	}

	requests.Wait()
	all := strings.Join(pages, "")
	require.Equal(t, 1, strings.Count(all, "was edited and replayed"))
	require.Equal(t, len(pages)-1, strings.Count(all, "This request changed nothing."))
}
