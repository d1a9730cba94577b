//go:build extended

package search_test

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// MySQL's collations compare a space equal to the empty string, which would select every message.
func TestE2_FilterOfASpaceIsNotIgnored(t *testing.T) {
	onEveryDatabase(t, func(t *testing.T, b *box) {
		b.fill(fill{count: 2})
		work := uow.New(b.Beginner, b.Dialect)
		in := inboxstore.New(work)
		out := outboxstore.New(work)

		for _, name := range []string{"topic", "error"} {
			target := "/confirm?all=1&state=dead&action=replay&box=" + b.name + "&" + url.Values{name: {" "}}.Encode()
			response := httptest.NewRecorder()
			newOperator(b).handler.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), http.MethodGet, target, nil))
			assert.Equal(t, http.StatusBadRequest, response.Code, name)
		}

		for _, f := range []inboxstore.DeadFilter{{Consumer: " "}, {Topic: " "}, {Error: " "}} {
			found, err := in.FailureGroups(t.Context(), f)
			require.NoError(t, err)
			assert.Empty(t, found.Groups, "%+v", f)
			_, err = in.DiscardAllDead(t.Context(), f)
			require.NoError(t, err)
		}

		for _, f := range []outboxstore.Filter{{Topic: " "}, {Tenant: " "}, {OrderingKey: " "}, {Error: " "}} {
			f.State = outboxstore.Dead
			_, err := out.DiscardAll(t.Context(), f)
			require.NoError(t, err)
		}

		assert.Len(t, b.numbers("state = 'dead'"), 2)

		b.exec("INSERT INTO inbox_schema_attempts (box, name, message_id, tenant_id, attempt, error_text, failed_at) " +
			"SELECT '" + b.name + "', topic, message_id, 'other', 1, last_error, finished_at FROM " + b.table)
		_, err := out.Erase(t.Context(), inbox.Erasure{Tenant: " "})
		require.NoError(t, err)

		var attempts int
		require.NoError(t, b.QueryRow("SELECT count(*) FROM inbox_schema_attempts WHERE box = '"+b.name+"'").Scan(&attempts))
		assert.Equal(t, 2, attempts)
	})
}
