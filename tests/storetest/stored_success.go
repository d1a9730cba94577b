package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file tests that a store remembers a leased handler's success in a failed delivery.

func earlierSuccessKeepsTheHookFromRunning(t *testing.T, b *storedBench) {
	store := storeapi.InboxOf(b.StoredStore)
	origin := rowformat.Origin{Broker: true, KeyConfirmed: true}
	payload := []byte("charge")
	inAnHour := func(int) time.Duration { return time.Hour }

	postponed := func(id string) delivery.Postponed {
		return delivery.Postponed{Key: plainKey(id), UUID: id, Topic: "in", Payload: payload, Error: "failed"}
	}
	count := func(id string, hadSuccess bool) {
		details := delivery.Details{Origin: origin, UUID: id, HadSuccess: hadSuccess}
		_, err := store.Fail(t.Context(), delivery.Failure{Consumer: consumer, MessageID: id, Error: "failed"}, details)
		require.NoError(t, err)
	}
	postpone := func(id string, hadSuccess bool) {
		details := delivery.Details{Origin: origin, UUID: id, HadSuccess: hadSuccess}
		_, _, err := store.Postpone(t.Context(), postponed(id), inAnHour, details)
		require.NoError(t, err)
	}

	var hooked []string
	hook := func(_ context.Context, dead inbox.Dead) error {
		hooked = append(hooked, dead.MessageID)
		return nil
	}
	bury := func(id string, hook delivery.DeadHook) error {
		dead := inbox.Dead{Consumer: consumer, MessageID: id, Topic: "in", Payload: payload, Error: "failed", Attempts: 2}
		return store.Bury(t.Context(), dead, delivery.Details{Origin: origin, UUID: id, Hook: hook})
	}

	// A later failure without a success must not clear the fact.
	const hadSuccess = true
	count("counted", hadSuccess)
	count("counted", !hadSuccess)
	postpone("postponed", hadSuccess)
	postpone("postponed", !hadSuccess)
	count("only failed", !hadSuccess)

	// The failure of a stored retry's copy is not counted.
	postpone("copied", !hadSuccess)
	copied := postponed("copied")
	copyDetails := delivery.Details{Origin: origin, UUID: "copied", BrokerMessage: &copied, HadSuccess: true}
	_, _, err := store.Postpone(t.Context(), copied, inAnHour, copyDetails)
	require.ErrorIs(t, err, delivery.ErrAlreadyStored)

	for _, id := range []string{"counted", "postponed", "copied"} {
		require.ErrorIs(t, bury(id, hook), delivery.ErrHadSuccess, id)
		require.NoError(t, bury(id, nil), id)
	}
	require.NoError(t, bury("only failed", hook))
	require.Equal(t, []string{"only failed"}, hooked)

	// The fact ends with the failure count, when the message becomes dead.
	require.NoError(t, bury("counted", hook))
	require.Equal(t, []string{"only failed", "counted"}, hooked)
}
