package webhook_test

import (
	"net/http"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

func TestE12_WebhookSummarizesAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := testlog.New()
		webhook, err := inboxstore.Webhook(unavailableStore{inboxstore.New(testdb.New(t).Work)},
			inboxstore.WebhookConfig{Consumers: []string{"billing"}, Verify: trustAll, IDHeader: "Webhook-Id", Logger: log})
		require.NoError(t, err)

		for i := range 40 {
			request := postRequest("{}")
			request.Header.Set("Webhook-Id", strconv.Itoa(i))
			require.Equal(t, http.StatusServiceUnavailable, serve(webhook, request).Code)
		}

		require.Equal(t, 10, log.Count("error", "event=webhook_accept_failed"))

		// One more line summarizes the other 30 failures.
		time.Sleep(time.Minute)
		require.Equal(t, 11, log.Count("error", "event=webhook_accept_failed"))
		require.True(t, log.Has("error", "event=webhook_accept_failed", "count=30"), log.String())
	})
}
