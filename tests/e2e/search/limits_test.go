//go:build extended

package search_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// full reports whether the tests reach a request's limits on every database. The console enforces those
// limits in Go, so by default only PostgreSQL reaches them.
func full() bool { return os.Getenv("WATERMILL_INBOX_FULL") != "" }

// manyMessages returns a table size at which a search takes several steps or requests.
func manyMessages(b *box) int {
	switch {
	case full():
		return 200_000
	case b.Engine == "postgres" && b.name == "inbox" && !testing.Short():
		return maxSearched + 100
	}
	return 1_600
}

func TestE13_OnlyMatchIsFoundAndReplayed(t *testing.T) {
	onEveryDatabase(t, func(t *testing.T, b *box) {
		count := manyMessages(b)
		b.fill(fill{count: count})
		o := newOperator(b)
		var replayed []int
		for i, number := range []int{1, count} {
			text := needle + []string{"-oldest", "-newest"}[i]
			b.setPayload(number, object(t, "order", text))
			filter := url.Values{"payload": {text}}
			dead := count - len(replayed)

			r := o.list("dead", filter)
			assert.Equal(t, []int{number}, r.found)
			assert.Equal(t, dead, r.searched)
			assert.LessOrEqual(t, r.requests, dead/maxSearched+1)

			r = o.replay(filter)
			replayed = append(replayed, number)
			assert.Contains(t, r.body, "<strong>1</strong> of <strong>1</strong>")
			assert.ElementsMatch(t, replayed, b.numbers("state <> 'dead'"))
		}
	})
}

func TestE13_SearchContinuesAmongEqualFinishTimes(t *testing.T) {
	onEveryDatabase(t, func(t *testing.T, b *box) {
		count := manyMessages(b)
		b.fill(fill{count: count, tied: true})

		want := []int{count, 1}
		if count > maxSearched { // also on both sides of the first request's limit
			want = []int{count, count - maxSearched + 1, count - maxSearched, 1}
		}

		for _, number := range want {
			b.setPayload(number, needle)
		}

		o := newOperator(b)
		for _, state := range []string{"dead", "any"} {
			r := o.list(state, url.Values{"payload": {needle}})
			assert.Equal(t, want, r.found, state)
			assert.Equal(t, count, r.searched, state)
		}
	})
}

func TestE13_ByteLimitSkipsAndRepeatsNoMessage(t *testing.T) {
	testutil.Extended(t)
	const count, size = 80, 1 << 20

	engines := []string{"postgres"}
	if full() {
		engines = allEngines
	}

	onEngines(t, engines, func(t *testing.T, b *box) {
		b.fill(fill{count: count, payload: padded("other", size), tied: true})

		// A request reads 64 messages. A list starts at the newest message, and a replay at the oldest.
		want := []int{65, 64, 17, 16}
		for _, number := range want {
			b.setPayload(number, padded(needle, size))
		}

		o := newOperator(b)
		filter := url.Values{"payload": {needle}}
		for _, state := range []string{"dead", "any"} {
			r := o.list(state, filter)
			assert.Equal(t, want, r.found, state)
			assert.Equal(t, count, r.searched, state)
			assert.Equal(t, 2, r.requests, state)
		}

		assert.Equal(t, count, o.replay(filter).searched)
		assert.ElementsMatch(t, want, b.numbers("state <> 'dead'"))
	})
}

// replayOnce sends the first request of a replay of all matching messages, and returns the response.
func (o *operator) replayOnce(filter string) string {
	form := "all=1&action=replay&box=" + o.name + "&" + filter
	request := httptest.NewRequestWithContext(o.t.Context(), http.MethodPost, "/change", strings.NewReader(form))
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	var r result
	o.send(request, &r)
	return r.body
}

func TestE13_ReplayCountsTheRowsThatOtherFiltersExclude(t *testing.T) {
	onEveryDatabase(t, func(t *testing.T, b *box) {
		count := manyMessages(b)
		b.fill(fill{count: count})
		b.setPayload(1, needle)
		o := newOperator(b)

		body := o.replayOnce("older=2h&payload=" + needle)
		assert.Equal(t, count > maxSearched, strings.Contains(body, "paused at its search limit"))

		o.replayOnce("topic=other&payload=" + needle)
		assert.Empty(t, b.numbers("state <> 'dead'"))

		o.replayOnce("older=30m&topic=orders&error=declined&payload=" + needle)
		assert.Equal(t, []int{1}, b.numbers("state <> 'dead'"))
	})
}

func TestE13_ReplayCountsTheMetadataOfItsList(t *testing.T) {
	testutil.Extended(t)
	onEngines(t, []string{"postgres"}, func(t *testing.T, b *box) {
		b.fill(fill{count: 1_000})
		b.exec("UPDATE "+b.table+" SET metadata = ?", object(t, "key", strings.Repeat("x", 62<<10)))
		assert.Contains(t, newOperator(b).replayOnce("payload="+needle), "paused at its search limit")
	})
}
