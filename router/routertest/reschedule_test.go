package routertest_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router/routertest"
)

func TestF3_RescheduleCountsFromTheCurrentTime(t *testing.T) {
	h := routertest.New(t, oneTry)
	r := &recorder{failing: "retried"}
	h.Router.AddConsumerHandler("billing", "orders", h.Subscriber, r.handle)
	commit(t, h, "orders", "scheduled", time.Hour)

	require.NoError(t, h.Advance(30*time.Minute))
	require.ErrorIs(t, h.Deliver("orders", msg("retried")), errDown)

	r.runs = nil
	r.failing = ""

	_, err := h.Outbox.Reschedule(t.Context(), "orders", "scheduled", time.Now().Add(2*time.Hour))
	require.NoError(t, err)

	_, err = h.Inbox.Reschedule(t.Context(), "billing", "retried", time.Now().Add(3*time.Hour))
	require.NoError(t, err)
	require.NoError(t, h.Advance(110*time.Minute))
	require.Empty(t, r.runs)

	require.NoError(t, h.Advance(10*time.Minute))
	require.Equal(t, []string{"scheduled"}, r.runs)
	require.NoError(t, h.Advance(time.Hour))
	require.Equal(t, []string{"scheduled", "retried"}, r.runs)
}
