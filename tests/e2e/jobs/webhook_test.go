package jobs_test

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/router/jobs"
)

const validSignature = "valid"

func verify(r *http.Request, _ []byte) error {
	if r.Header.Get("Signature") != validSignature {
		return errors.New("the signature is wrong")
	}
	return nil
}

func describe(_ *http.Request, o order) jobs.Options {
	return jobs.Options{ID: o.ID, IdempotencyKey: o.Payment}
}

func post(webhook http.Handler, signature, body string) (status int) {
	request := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(body))
	request.Header.Set("Signature", signature)

	response := httptest.NewRecorder()
	webhook.ServeHTTP(response, request)
	return response.Code
}

func TestB1_WebhookStoresEachEventOnceAndUnchanged(t *testing.T) {
	const first = `{"ID": "1", "Payment": "p", "Unknown": true}`

	suite.OnSQL(t, func(t *testing.T, s *service) {
		s.config.Service = "shop"
		h := s.newHarness()
		var bodies []string
		webhook := jobs.Add(h.Router, "payments", func(ctx context.Context, _ order) error {
			bodies = append(bodies, string(jobs.Message(ctx).Payload))
			return nil
		}, jobs.Config{}).Webhook(verify, describe)

		require.Equal(t, http.StatusOK, post(webhook, validSignature, first))
		require.Equal(t, http.StatusOK, post(webhook, validSignature, first))
		require.Equal(t, http.StatusOK, post(webhook, validSignature, `{"ID": "2", "Payment": "p"}`))
		require.NoError(t, h.Advance(0))

		require.Equal(t, []string{first}, bodies)
		require.Empty(t, h.Dead())
	})
}

func TestB1_WebhookRejectsAndLogsInvalidRequests(t *testing.T) {
	requests := map[string]struct {
		signature, body string
		want            int
	}{
		"missing ID":      {signature: validSignature, body: `{"Payment": "p"}`, want: http.StatusBadRequest},
		"wrong type":      {signature: validSignature, body: `{"ID": 1}`, want: http.StatusBadRequest},
		"invalid JSON":    {signature: validSignature, body: `{"ID":`, want: http.StatusBadRequest},
		"wrong signature": {signature: "forged", body: `{"ID": "1"}`, want: http.StatusUnauthorized},
	}

	suite.OnSQL(t, func(t *testing.T, s *service) {
		webhook := jobs.Add(s.newRouter(), "payments", s.ship, jobs.Config{}).Webhook(verify, describe)

		for name, r := range requests {
			require.Equal(t, r.want, post(webhook, r.signature, r.body), name)
		}

		var stored int
		require.NoError(t, s.db.QueryRow("SELECT count(*) FROM inbox_stored").Scan(&stored))
		require.Zero(t, stored)
		require.Contains(t, s.log.String(), "the request could not be verified")
		require.Contains(t, s.log.String(), "the event has no valid ID")
	})
}

func TestB1_WebhookKeepsEventsThatDoNotFit(t *testing.T) {
	type payment struct {
		Number int
		ID     string
	}
	byNumber := func(_ *http.Request, p payment) jobs.Options {
		return jobs.Options{ID: p.ID, IdempotencyKey: strconv.Itoa(p.Number)}
	}

	suite.OnSQL(t, func(t *testing.T, s *service) {
		repaired := s.newHarness()
		jobs.Add(repaired.Router, "payments", s.ship, jobs.Config{})
		webhook := jobs.Add[payment](s.newRouter(), "payments", nil, jobs.Config{}).Webhook(verify, byNumber)

		require.Equal(t, http.StatusOK, post(webhook, validSignature, `{"Number": "A-1", "ID": "1"}`))
		require.Equal(t, http.StatusOK, post(webhook, validSignature, `{"Number": "A-2", "ID": "2"}`))
		require.NoError(t, repaired.Advance(0))

		require.ElementsMatch(t, []string{"1", "2"}, s.shipped())
	})
}

func TestA22_WebhookNeedsBothFunctions(t *testing.T) {
	s := newService(t, databases.Borrow(t, "sqlite"))
	job := jobs.Add(s.newRouter(), "payments", s.ship, jobs.Config{})

	require.Panics(t, func() { job.Webhook(nil, describe) })
	require.Panics(t, func() { job.Webhook(verify, nil) })
}
