//go:build extended

package retries_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

func TestB1_B11_FailedAcceptedMessageKeepsItsIdentity(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.start()
		a.failAccepted(keyed("a"))
		require.Equal(t, inboxstore.AlreadyAccepted, a.accept(msg("a")))
		a.requireConflict(withPayload("a", "other"))
		require.Equal(t, inboxstore.AlreadyAccepted, a.accept(keyed("b")))
		a.retry()
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB1_B11_WebhookRefusesAChangedBodyDuringBackoff(t *testing.T) {
	onFakeClock(t, func(t *testing.T, a *app) {
		hook, err := inboxstore.Webhook(a.store, inboxstore.WebhookConfig{
			Consumers:     []string{"billing"},
			IDHeader:      "Id",
			Verify:        func(*http.Request, []byte) error { return nil },
			RefuseChanged: true,
		})
		require.NoError(t, err)
		a.start()
		a.failAccepted(msg("a"))
		request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader("changed"))
		response := httptest.NewRecorder()
		request.Header.Set("Id", "a")

		hook.ServeHTTP(response, request)
		require.Equal(t, http.StatusConflict, response.Code)

		a.retry()
		require.Equal(t, []string{"a"}, a.finish())
	})
}

func TestB1_B11_AcceptRecognizesAWaitingBrokerMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.postpone("orders", msg("a"), pause)
		require.Equal(t, inboxstore.AlreadyAccepted, a.accept(msg("a")))
		a.requireConflict(withPayload("a", "other"))
		require.Equal(t, inboxstore.Stored{Waiting: 1}, a.stored())
	})
}

func TestB11_FailedRedeliveryRevokesTheLease(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.postpone("orders", msg("a"), time.Microsecond)
		subscriber := a.subscriber()
		defer subscriber.Close()

		retries, err := subscriber.Subscribe(t.Context(), "orders")
		require.NoError(t, err)

		leased := testutil.Receive(t, "the retry", retries, beforeDeadline)
		a.postpone("orders", msg("a"), pause)
		leased.Ack()

		require.NoError(t, subscriber.Close())
		require.Equal(t, inboxstore.Stored{Waiting: 1}, a.stored(), "a stale ack must not delete the new retry")
	})
}

func TestB11_CorrectedResendReplacesAWaitingMessageButNotAnEdit(t *testing.T) {
	onSQL(t, func(t *testing.T, a *app) {
		a.kill(a.start(), withPayload("edited", "broken"))
		a.stop()
		_, err := a.store.EditDead(t.Context(), a.dead()[0].Seq, inboxstore.Edit{Payload: []byte("edit"), By: "operator"})
		require.NoError(t, err)

		for _, m := range []*message.Message{withPayload("edited", "broken"), withPayload("resent", "broken"), withPayload("resent", "corrected")} {
			a.postpone("orders", m, pause)
		}

		a.start()
		a.retry()
		require.ElementsMatch(t, []string{"edit", "corrected"}, a.finish())
	})
}
