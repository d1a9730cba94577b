package webhook_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// batchConfig configures a webhook whose requests hold events of the form "ID=data", separated by spaces.
func batchConfig() inboxstore.WebhookConfig {
	return inboxstore.WebhookConfig{
		Consumers: []string{"billing"},
		Verify:    trustAll,
		Split: func(_ *http.Request, body []byte) ([][]byte, error) {
			if string(body) == "malformed" {
				return nil, errors.New("secret detail")
			}
			return bytes.Fields(body), nil
		},
		ID: func(_ *http.Request, body []byte) (string, error) {
			id, _, found := strings.Cut(string(body), "=")
			if !found {
				return "", errors.New("secret detail")
			}
			return id, nil
		},
	}
}

// batchOf returns a body for batchConfig with n different events.
func batchOf(n int) string {
	var body strings.Builder
	for i := range n {
		fmt.Fprintf(&body, "e%d=data ", i)
	}
	return body.String()
}

// newWebhook returns a webhook on a new store.
func newWebhook(t *testing.T, config inboxstore.WebhookConfig) (http.Handler, *recordingStore) {
	store := &recordingStore{Store: inboxstore.New(testdb.New(t).Work)}
	handler, err := inboxstore.Webhook(store, config)
	require.NoError(t, err)
	return handler, store
}

// countAccepted returns the number of the consumer's accepted messages.
func countAccepted(t *testing.T, store *recordingStore, consumer string) int {
	stored, err := store.Stored(t.Context(), consumer)
	require.NoError(t, err)
	return int(stored.Accepted)
}

func TestB3_WebhookStoresEachEventOfABatchOnce(t *testing.T) {
	config := batchConfig()
	config.Consumers = []string{"billing", "audit"}
	handler, store := newWebhook(t, config)

	// The requests are sent in order to one store.
	for _, test := range []struct {
		name, body string
		total      int
	}{
		{name: "new events", body: "a=1 b=2", total: 2},
		{name: "an overlap", body: "a=1 c=3", total: 3},
		{name: "only duplicates", body: "c=3 b=2", total: 3},
		{name: "a repeat within the batch", body: "d=4 d=4", total: 4},
		{name: "an empty batch", body: "", total: 4},
	} {
		response := serve(handler, postRequest(test.body))

		assert.Equal(t, http.StatusOK, response.Code, test.name)
		assert.Empty(t, response.Body.String(), test.name)
		assert.Equal(t, test.total, countAccepted(t, store, "billing"), test.name)
		assert.Equal(t, test.total, countAccepted(t, store, "audit"), test.name)
	}
}

func TestB3_WebhookDescribesEachEventOfABatch(t *testing.T) {
	config := batchConfig()
	config.Consumers = []string{"billing", "audit"}
	config.Describe = func(_ *http.Request, e *inboxstore.Envelope) { e.OrderingKey = "key of " + string(e.Message.Payload) }
	handler, store := newWebhook(t, config)

	require.Equal(t, http.StatusOK, serve(handler, postRequest("b=2 a=1")).Code)

	var stored []string
	for _, e := range store.last {
		stored = append(stored, e.Consumer+", "+e.Message.UUID+", "+e.OrderingKey)
	}
	assert.Equal(t, []string{
		"billing, b, key of b=2",
		"audit, b, key of b=2",
		"billing, a, key of a=1",
		"audit, a, key of a=1",
	}, stored)
}

func TestB3_WebhookStoresNothingOfARejectedBatch(t *testing.T) {
	for _, test := range []struct {
		name, body, says string
		status           int
	}{
		{name: "Split fails", body: "malformed", status: 400, says: "could not be split"},
		{name: "ID fails", body: "a=1 b", status: 400, says: "has no valid ID"},
		{name: "an empty ID", body: "a=1 =2", status: 400, says: "has no valid ID"},
		{name: "a long ID", body: "a=1 " + strings.Repeat("x", 256) + "=2", status: 400, says: "at most 255"},
		{name: "too many events", body: batchOf(10_001), status: 413, says: "more than 10000 events"},
	} {
		t.Run(test.name, func(t *testing.T) {
			handler, store := newWebhook(t, batchConfig())

			response := serve(handler, postRequest(test.body))

			assert.Equal(t, test.status, response.Code)
			assert.Contains(t, response.Body.String(), test.says)
			assert.NotContains(t, response.Body.String(), "secret")
			assert.Zero(t, countAccepted(t, store, "billing"))
		})
	}
}

// countingStore counts envelopes instead of storing them. SQLite is too slow for a full batch under the race detector,
// so tests/storetest stores one on PostgreSQL.
type countingStore struct {
	*inboxstore.Store
	count int
}

func (s *countingStore) AcceptOwn(_ context.Context, envelopes ...inboxstore.Envelope) ([]inboxstore.Result, error) {
	s.count += len(envelopes)
	return slices.Repeat([]inboxstore.Result{{Outcome: inboxstore.Accepted}}, len(envelopes)), nil
}

func TestB3_WebhookAcceptsABatchAtItsLimit(t *testing.T) {
	store := &countingStore{Store: inboxstore.New(testdb.New(t).Work)}
	handler, err := inboxstore.Webhook(store, batchConfig())
	require.NoError(t, err)

	require.Equal(t, http.StatusOK, serve(handler, postRequest(batchOf(10_000))).Code)

	assert.Equal(t, 10_000, store.count)
}

func TestB3_WebhookReportsEachChangedBodyOfABatch(t *testing.T) {
	for _, test := range []struct {
		name, level, event string
		refuseChanged      bool
		status             int
	}{
		{name: "default", status: 200, level: "info", event: "webhook_changed_body_ignored"},
		{name: "RefuseChanged", refuseChanged: true, status: 409, level: "error", event: "webhook_changed_body_rejected"},
	} {
		t.Run(test.name, func(t *testing.T) {
			log := testlog.New()
			config := batchConfig()
			config.Consumers = []string{"billing", "audit"}
			config.RefuseChanged = test.refuseChanged
			config.Logger = log
			handler, store := newWebhook(t, config)
			require.Equal(t, http.StatusOK, serve(handler, postRequest("a=1 b=2")).Code)

			response := serve(handler, postRequest("new=3 b=changed a=changed"))

			assert.Equal(t, test.status, response.Code)
			assert.Equal(t, 3, countAccepted(t, store, "billing"), "the new event is stored")
			dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			assert.Len(t, dead, 4, "each consumer has both changed bodies")
			assert.Equal(t, 2, log.Count(test.level, "event="+test.event), log.String())
			assert.True(t, log.Has(test.level, "message_uuid=a"), log.String())
			assert.True(t, log.Has(test.level, "message_uuid=b"), log.String())
		})
	}
}

func TestD4_WebhookRejectsSplitWithIDHeader(t *testing.T) {
	config := batchConfig()
	config.ID = nil
	config.IDHeader = "Webhook-Id"

	_, err := inboxstore.Webhook(inboxstore.New(testdb.New(t).Work), config)

	assert.ErrorContains(t, err, "WebhookConfig.Split is set with IDHeader")
}
