package router_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// An earlier process has nacked the message, so only a failure count shows that a handler wanted it.
func TestB7_CQRSIgnoresAMessageWithOnlyAFailureCount(t *testing.T) {
	s := newRefunds(t)
	failure := delivery.Failure{Consumer: "refunds", MessageID: "a", Error: "the provider is down"}
	_, err := storeapi.InboxOf(s.inbox).Fail(t.Context(), failure, delivery.Details{FailedInHandler: true})
	require.NoError(t, err)

	s.renamed.Store(true)
	s.addEventHandler()
	testutil.Run(t, s)

	s.send("a", "Refund")

	require.Contains(t, s.await("a", "dead").LastError, "cqrs ignored")
}

func TestB7_CQRSDeletesTheCountOfAMiddlewaresFailure(t *testing.T) {
	s := newRefunds(t)
	failure := delivery.Failure{Consumer: "refunds", MessageID: "event", Error: "the circuit breaker is open"}
	_, err := storeapi.InboxOf(s.inbox).Fail(t.Context(), failure, delivery.Details{})
	require.NoError(t, err)

	s.addEventHandler()
	testutil.Run(t, s)

	s.send("event", "OrderPlaced")

	s.awaitIgnored("event")
}
