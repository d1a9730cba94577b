//go:build extended

package search_test

import (
	"bytes"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/console"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The limits of one request.
const (
	maxSearched   = 50_000
	maxRows       = 2*maxSearched + 500 // a message is listed and then read
	maxBytes      = (64 + 4 + 1) << 20  // the last batch, and its last message, may exceed the limit
	maxStatements = 850                 // includes the planner settings of each transaction
)

// needle is search text that must not reach the database.
const needle = "order-526"

var (
	messageID    = regexp.MustCompile(`find\?id=m(\d+)"`)
	searchedNote = regexp.MustCompile(`Searched ([\d,]+) message`)
	nextLink     = regexp.MustCompile(`rel="next" href="([^"]+)"`)
	changeForm   = regexp.MustCompile(`(?s)<form method="post" action="[^"]*change".*?</form>`)
	hiddenField  = regexp.MustCompile(`type="hidden" name="([^"]+)" value="([^"]*)"`)
)

// operator uses the console, and checks the limits of every request.
type operator struct {
	*box
	handler http.Handler
	meter   *meter
}

func newOperator(b *box) *operator {
	m := &meter{Beginner: b.Beginner}
	work := uow.New(m, b.Dialect)
	handler, err := console.New(console.Config{
		Inbox: inboxstore.New(work), Outbox: outboxstore.New(work), Logger: watermill.NopLogger{},
		Access:  func(*http.Request) console.Access { return console.Operator },
		Timeout: 5 * time.Minute, // so that only rows and bytes limit a list
	})
	require.NoError(b.t, err)

	return &operator{b, handler, m}
}

// result summarizes a request and its continuations.
type result struct {
	requests, searched int
	found              []int  // the numbers in the IDs of the linked messages
	body               string // of the last response
}

// list returns all pages of a list.
func (o *operator) list(state string, filter url.Values) result {
	return o.follow("/" + o.name + "?state=" + state + "&" + filter.Encode())
}

func (o *operator) follow(target string) (r result) {
	for {
		request := httptest.NewRequestWithContext(o.t.Context(), http.MethodGet, target, nil)
		o.send(request, &r)

		link := nextLink.FindStringSubmatch(r.body)
		if link == nil {
			return r
		}

		next, err := request.URL.Parse(html.UnescapeString(link[1]))
		require.NoError(o.t, err)
		target = next.String()
	}
}

// replay confirms the replay of all dead messages that match, and continues it to the end.
func (o *operator) replay(filter url.Values) (r result) {
	r.body = o.follow("/confirm?all=1&state=dead&box=" + o.name + "&action=replay&" + filter.Encode()).body
	for changeForm.MatchString(r.body) {
		form := url.Values{}
		for _, field := range hiddenField.FindAllStringSubmatch(changeForm.FindString(r.body), -1) {
			form.Add(field[1], html.UnescapeString(field[2]))
		}

		request := httptest.NewRequestWithContext(o.t.Context(), http.MethodPost, "/change", strings.NewReader(form.Encode()))
		request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		o.send(request, &r)
	}

	return r
}

// send adds the response to r.
func (o *operator) send(request *http.Request, r *result) {
	t, response, began := o.t, httptest.NewRecorder(), time.Now()
	o.handler.ServeHTTP(response, request)
	used := o.meter.take()
	searched := 0

	r.body = response.Body.String()
	require.Equal(t, http.StatusOK, response.Code, r.body)

	if note := searchedNote.FindStringSubmatch(r.body); note != nil {
		searched = o.number(note[1])
	}

	for _, id := range messageID.FindAllStringSubmatch(r.body, -1) {
		r.found = append(r.found, o.number(id[1]))
	}

	r.requests = r.requests + 1
	r.searched = r.searched + searched
	t.Logf("%s: %d messages, %d statements, %d rows, %d KiB, %d ms",
		request.URL.Path, searched, used.statements, used.rows, used.bytes>>10, time.Since(began).Milliseconds())

	require.Less(t, r.requests, 50, "the search does not end")
	assert.LessOrEqual(t, searched, used.rows, "the meter misses rows")
	assert.LessOrEqual(t, searched, maxSearched, "messages")
	assert.LessOrEqual(t, used.statements, maxStatements, "statements")
	assert.LessOrEqual(t, used.rows, maxRows, "rows")
	assert.LessOrEqual(t, used.bytes, maxBytes, "bytes")
	assert.False(t, bytes.Contains(used.sent, []byte(needle)), "the search text was sent to the database")
}

func (o *operator) number(text string) int {
	n, err := strconv.Atoi(strings.ReplaceAll(text, ",", ""))
	require.NoError(o.t, err)
	return n
}

// numbers returns the numbers in the IDs of the stored messages that meet an SQL condition.
func (b *box) numbers(condition string) (numbers []int) {
	require.NoError(b.t, sqlx.NewDb(b.DB, b.Engine).Select(&numbers, "SELECT substr(message_id, 2) FROM "+b.table+" WHERE "+condition))
	return numbers
}
