//go:build extended

package search_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The search box tries three forms of a pasted address. Only its lookups of an ID and a key, which find no rows here,
// repeat for each form.
func TestSearchBoxReadsEachMessageOnce(t *testing.T) {
	for _, engine := range allEngines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			b := &box{pool.Borrow(t, engine), t, "inbox", "inbox_stored"}
			o := newOperator(b)
			const word, address = "nobody", "Ann Lee <ann@example.com>,"
			wordWithoutMessages := o.findNothing(word)
			addressWithoutMessages := o.findNothing(address)

			const count, size = 600, 400
			b.fill(fill{count: count, payload: padded(`{"to":"bob@example.com"}`, size)})
			forWord := o.findNothing(word)
			forAddress := o.findNothing(address)

			assert.Less(t, forAddress.rows, 3*count, "a message is listed once, and read once")
			assert.Less(t, forAddress.bytes, 2*count*size, "a payload is read once")
			assert.Equal(t, forWord.rows-wordWithoutMessages.rows, forAddress.rows-addressWithoutMessages.rows)
			assert.Equal(t, forWord.statements-wordWithoutMessages.statements, forAddress.statements-addressWithoutMessages.statements)
		})
	}
}

// findNothing returns the traffic of a search with the search box, for text that no message has.
func (o *operator) findNothing(text string) traffic {
	target := "/find?id=" + url.QueryEscape(text)
	response := httptest.NewRecorder()
	o.meter.take()

	o.handler.ServeHTTP(response, httptest.NewRequestWithContext(o.t.Context(), http.MethodGet, target, nil))

	require.Contains(o.t, response.Body.String(), "Nothing found.")
	return o.meter.take()
}
