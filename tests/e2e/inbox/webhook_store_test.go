//go:build extended

package inbox_test

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// batchWebhook returns a webhook for two consumers, whose requests list the IDs of their events.
func batchWebhook(t *testing.T, db *sqlx.DB, d dialect.Dialect) http.Handler {
	handler, err := inboxstore.Webhook(inboxstore.New(uow.New(uow.SQLX(db), d)), inboxstore.WebhookConfig{
		Consumers: []string{"audit", "payments"},
		Verify:    func(*http.Request, []byte) error { return nil },
		Split:     func(_ *http.Request, body []byte) ([][]byte, error) { return bytes.Fields(body), nil },
		ID:        func(_ *http.Request, body []byte) (string, error) { return string(body), nil },
	})
	require.NoError(t, err)
	return handler
}

// postBatch sends the IDs to a batchWebhook, and returns the response's status.
func postBatch(handler http.Handler, ids ...string) int {
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequest(http.MethodPost, "/", strings.NewReader(strings.Join(ids, " "))))
	return response.Code
}

func TestB3_WebhookStoresOverlappingBatchesOnce(t *testing.T) {
	const rounds, events = 3, 200

	for _, database := range fixture.Databases {
		t.Run(database.Name, func(t *testing.T) {
			db := database.Open(t)
			handler := batchWebhook(t, db, database.Dialect)

			for round := range rounds {
				var ascending []string
				for i := range events {
					ascending = append(ascending, fixture.ID(round*events+i))
				}
				descending := slices.Clone(ascending)
				slices.Reverse(descending)
				repeating := slices.Concat(descending, ascending)

				var senders sync.WaitGroup
				for _, batch := range [][]string{ascending, descending, repeating} {
					senders.Go(func() { assert.Equal(t, http.StatusOK, postBatch(handler, batch...)) })
				}
				senders.Wait()
			}

			fixture.RequireRows(t, db, "inbox_stored", 2*rounds*events)
		})
	}
}

func TestB3_WebhookRollsBackAWholeBatch(t *testing.T) {
	db := fixture.NewPostgres(t)
	handler := batchWebhook(t, db, dialect.Postgres)

	// The database rejects the last row that the webhook writes.
	db.MustExec(`ALTER TABLE inbox_stored ADD CHECK (NOT (consumer = 'payments' AND message_id = 'c'))`)

	assert.Equal(t, http.StatusServiceUnavailable, postBatch(handler, "a", "b", "c"))
	fixture.RequireRows(t, db, "inbox_stored", 0)
	fixture.RequireRows(t, db, "inbox_messages", 0)
}

func TestB1_WebhookStoresAnEventAfterItsSenderHasDisconnected(t *testing.T) {
	db := fixture.NewPostgres(t)
	handler := batchWebhook(t, db, dialect.Postgres)

	disconnected := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		context.AfterFunc(r.Context(), func() { close(disconnected) })
		handler.ServeHTTP(w, r)
	}))
	defer server.Close()

	stall := db.MustBegin()
	defer func() { _ = stall.Rollback() }()
	stall.MustExec(`LOCK TABLE inbox_stored`)

	ctx, disconnect := context.WithCancel(t.Context())
	defer disconnect()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, server.URL, strings.NewReader("a"))
	require.NoError(t, err)

	var sender sync.WaitGroup
	sender.Go(func() {
		_, err := server.Client().Do(request)
		assert.ErrorIs(t, err, context.Canceled)
	})
	testutil.Eventually(t, "the webhook waits for the lock", func() bool {
		var waiting bool
		require.NoError(t, db.Get(&waiting, `SELECT EXISTS (
			SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')`))
		return waiting
	})

	disconnect()
	sender.Wait()
	testutil.Receive(t, "the server notices the disconnect", disconnected)
	require.NoError(t, stall.Rollback())

	server.Close() // waits for the handler
	fixture.RequireRows(t, db, "inbox_stored", 2)
}
