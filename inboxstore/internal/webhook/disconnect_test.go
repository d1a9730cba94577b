package webhook_test

import (
	"context"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// stalledStore is a store whose database responds only after a delay.
type stalledStore struct {
	*inboxstore.Store
	stall time.Duration
}

func (s stalledStore) AcceptOwn(ctx context.Context, envelopes ...inboxstore.Envelope) ([]inboxstore.Result, error) {
	select {
	case <-time.After(s.stall):
		return s.Store.AcceptOwn(ctx, envelopes...)
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// The test runs on synctest's clock, so the durations are exact.
func TestB1_WebhookOutlastsItsSenderWithinALimit(t *testing.T) {
	const never = 24 * time.Hour

	for _, test := range []struct {
		name                        string
		stall, disconnect, deadline time.Duration
		wantTime                    time.Duration
		wantError                   string // "" if the event is stored
	}{
		{name: "the sender waits", stall: time.Hour, disconnect: never, wantTime: time.Hour},
		{name: "the sender disconnects", stall: 39 * time.Second, disconnect: 10 * time.Second, wantTime: 39 * time.Second},
		{
			name:       "the stall outlasts the limit",
			stall:      time.Hour,
			disconnect: 10 * time.Second,
			wantTime:   40 * time.Second,
			wantError:  "the request was canceled 30s ago",
		},
		{
			name:       "the application's deadline comes first",
			stall:      time.Hour,
			disconnect: 10 * time.Second,
			deadline:   15 * time.Second,
			wantTime:   15 * time.Second,
			wantError:  "deadline exceeded",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := testlog.New()
				config := batchConfig()
				config.Logger = log
				store := stalledStore{Store: inboxstore.New(testdb.New(t).Work), stall: test.stall}
				handler, err := inboxstore.Webhook(store, config)
				require.NoError(t, err)

				ctx, disconnect := context.WithCancel(t.Context())
				defer disconnect()
				time.AfterFunc(test.disconnect, disconnect)
				if test.deadline > 0 {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, test.deadline)
					defer cancel()
				}

				start := time.Now()
				response := serve(handler, postRequest("a=1").WithContext(ctx))

				assert.Equal(t, test.wantTime, time.Since(start))
				stored, err := store.Stored(t.Context(), "billing")
				require.NoError(t, err)
				if test.wantError == "" {
					assert.Equal(t, http.StatusOK, response.Code)
					assert.Equal(t, inboxstore.Stored{Accepted: 1}, stored)
					return
				}

				assert.Equal(t, http.StatusServiceUnavailable, response.Code)
				assert.Zero(t, stored)
				assert.True(t, log.Has("error", "event=webhook_accept_failed", "message_uuid=a", test.wantError), log.String())
			})
		})
	}
}
