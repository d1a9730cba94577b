package webhook_test

import (
	"bytes"
	"log"
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestD4_WebhookRequiresVerify(t *testing.T) {
	config := inboxstore.WebhookConfig{Consumers: []string{"billing"}, IDHeader: "Webhook-Id"}

	_, err := inboxstore.Webhook(inboxstore.New(testdb.New(t).Work), config)

	require.ErrorContains(t, err, "WebhookConfig.Verify is nil")
	require.ErrorContains(t, err, "one that returns nil")
}

func TestD4_WebhookRejectsMaxBodyAboveMaxPayload(t *testing.T) {
	const mib = 1 << 20
	work := uow.New(uow.SQL(testdb.New(t).DB), dialect.SQLite)

	type wrappedStore struct{ *inboxstore.Store }

	for _, test := range []struct {
		name     string
		store    inboxstore.Acceptor
		maxBody  int64
		split    bool
		describe bool
		wantErr  string // empty if the webhook is valid
	}{
		{name: "above the default limit", store: inboxstore.New(work), maxBody: mib + 1, wantErr: "MaxBody is 1048577, but the store's MaxPayload is 1048576"},
		{name: "above a lowered limit", store: inboxstore.New(work, inboxstore.MaxPayload(100)), maxBody: mib, wantErr: "MaxPayload is 100"},
		{name: "with Describe", store: inboxstore.New(work), maxBody: 2 * mib, describe: true, wantErr: "pass inboxstore.MaxPayload(2097152)"},
		{name: "a wrapped store", store: wrappedStore{inboxstore.New(work)}, maxBody: 2 * mib, wantErr: "pass inboxstore.MaxPayload(2097152)"},
		{name: "above every limit", store: inboxstore.New(work), maxBody: 257 * mib, wantErr: "use 1 to 268435456 bytes"},
		{name: "equal to a raised limit", store: inboxstore.New(work, inboxstore.MaxPayload(25*mib)), maxBody: 25 * mib},
		{name: "equal to the default limit", store: inboxstore.New(work), maxBody: mib},
		{name: "the default with a lowered limit", store: inboxstore.New(work, inboxstore.MaxPayload(100))},
		{name: "with Split", store: inboxstore.New(work), maxBody: 25 * mib, split: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			config := batchConfig()
			config.MaxBody = test.maxBody
			if !test.split {
				config.Split = nil
			}
			if test.describe {
				config.Describe = func(*http.Request, *inboxstore.Envelope) {}
			}

			_, err := inboxstore.Webhook(test.store, config)

			if test.wantErr == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, test.wantErr)
			}
		})
	}
}

// This test replaces the default logger, so it cannot run in parallel.
func TestE12_WebhookWithoutLoggerLogsToSlog(t *testing.T) {
	// slog.SetDefault also redirects package log, and restoring the logger does not undo that.
	defer log.SetOutput(log.Writer())
	defer slog.SetDefault(slog.Default())

	logged := func(logger watermill.LoggerAdapter) string {
		var out bytes.Buffer
		slog.SetDefault(slog.New(slog.NewTextHandler(&out, nil)))

		config := batchConfig()
		config.Logger = logger
		handler, err := inboxstore.Webhook(unavailableStore{inboxstore.New(testdb.New(t).Work)}, config)
		require.NoError(t, err)

		require.Equal(t, http.StatusServiceUnavailable, serve(handler, postRequest("a=1")).Code)
		require.Equal(t, http.StatusBadRequest, serve(handler, postRequest("malformed")).Code)

		return out.String()
	}

	lines := strings.Split(strings.TrimSpace(logged(nil)), "\n")
	require.Len(t, lines, 2)
	assert.Regexp(t, "level=ERROR .*event=webhook_accept_failed", lines[0])
	assert.Regexp(t, "level=WARN .*event=webhook_request_rejected", lines[1])

	assert.Empty(t, logged(watermill.NopLogger{}))
}
