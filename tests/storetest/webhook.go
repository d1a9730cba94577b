package storetest

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
)

// WebhookStore is the inbox store that [Webhook] tests.
type WebhookStore interface {
	FindingInbox
	Cancel(ctx context.Context, consumer, messageID string) (inbox.ChangeResult, error)
	Erase(ctx context.Context, e inbox.Erasure) (inbox.EraseResult, error)
}

// Webhook runs the conformance suite for a webhook's events whose IDs are known. open returns a store on a new, empty
// database.
func Webhook(t *testing.T, open func(testing.TB) WebhookStore) {
	for name, test := range map[string]func(*testing.T, *webhookBench){
		"B3_ConflictIsOneDeadLetterPerContentTenantAndKey": conflictIsOneDeadLetterPerContentTenantAndKey,
		"B3_DeadLetterOfAConflictHasTheWholeEnvelope":      deadLetterOfAConflictHasTheWholeEnvelope,
		"B3_RefusedEventIsRetained":                        refusedEventIsRetained,
		"B3_ReplayedConflictIsNotStoredAgain":              replayedConflictIsNotStoredAgain,
		"B3_ResendLeavesAnEditedConflictUnchanged":         resendLeavesAnEditedConflictUnchanged,
		"B3_KeyMakesAChangedResendADuplicate":              keyMakesAChangedResendADuplicate,
		"B3_OnlyOtherContentConflictsWithACanceledEvent":   onlyOtherContentConflictsWithACanceledEvent,
		"B3_ErasedEventIDStoresNothing":                    erasedEventIDStoresNothing,
		"B3_ConflictPassesThroughTheWrapperOfTheStore":     conflictPassesThroughTheWrapperOfTheStore,
	} {
		t.Run(name, func(t *testing.T) {
			store := open(t)
			test(t, &webhookBench{store: store, acceptor: store})
		})
	}
}

// webhookBench posts events with the ID "17".
type webhookBench struct {
	store         WebhookStore
	acceptor      inboxstore.Acceptor
	refuseChanged bool
	describe      func(*inboxstore.Envelope)
}

// post sends an event, and returns the status of the response.
func (b *webhookBench) post(t *testing.T, body string) int {
	t.Helper()

	handler, err := inboxstore.Webhook(b.acceptor, inboxstore.WebhookConfig{
		Consumers:     []string{consumer},
		ID:            func(*http.Request, []byte) (string, error) { return "17", nil },
		Verify:        func(*http.Request, []byte) error { return nil },
		RefuseChanged: b.refuseChanged,
		Logger:        watermill.NopLogger{},
		Describe: func(_ *http.Request, e *inboxstore.Envelope) {
			if b.describe != nil {
				b.describe(e)
			}
		},
	})
	require.NoError(t, err)

	request := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/", strings.NewReader(body))
	request.Header.Set("Content-Type", "text/plain")
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, request)

	return response.Code
}

func (b *webhookBench) requireOK(t *testing.T, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		require.Equal(t, http.StatusOK, b.post(t, body), body)
	}
}

// requireDead checks the payloads of the dead letters, and returns their rows.
func (b *webhookBench) requireDead(t *testing.T, want ...string) []inboxstore.DeadRow {
	t.Helper()

	listed, err := b.store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)

	var rows []inboxstore.DeadRow
	var payloads []string
	for _, row := range listed {
		row, err := b.store.ReadDead(t.Context(), row.Seq)
		require.NoError(t, err)
		require.Regexp(t, "^reused-", row.Envelope.Message.UUID)

		rows = append(rows, row)
		payloads = append(payloads, string(row.Envelope.Message.Payload))
	}

	require.Equal(t, want, payloads)
	return rows
}

func (b *webhookBench) requireAccepted(t *testing.T, want int) {
	t.Helper()

	stored, err := b.store.Stored(t.Context(), consumer)
	require.NoError(t, err)
	require.EqualValues(t, want, stored.Accepted)
}

func conflictIsOneDeadLetterPerContentTenantAndKey(t *testing.T, b *webhookBench) {
	post := func(tenant, key string, bodies ...string) {
		b.describe = func(e *inboxstore.Envelope) {
			e.Tenant = tenant
			e.IdempotencyKey = key
		}
		b.requireOK(t, bodies...)
	}

	post("a", "x", "placed")
	post("a", "", "placed", "paid", "paid", "shipped")
	post("b", "", "placed", "placed")
	post("a", "y", "placed", "placed")

	b.requireDead(t, "paid", "shipped", "placed", "placed")
	b.requireAccepted(t, 1)
}

func deadLetterOfAConflictHasTheWholeEnvelope(t *testing.T, b *webhookBench) {
	occurredAt := time.Date(2026, time.March, 1, 12, 0, 0, 0, time.UTC)
	b.describe = func(e *inboxstore.Envelope) {
		e.Topic = "orders"
		e.Tenant = "a"
		e.OrderingKey = "order-17"
		e.Source = "shop"
		e.OccurredAt = occurredAt
		e.Message.Metadata.Set("event", "order")
	}

	b.requireOK(t, "placed", "paid")

	dead := b.requireDead(t, "paid")[0]
	require.Equal(t, "orders", dead.Envelope.Topic)
	require.Equal(t, "a", dead.Envelope.Tenant)
	require.Equal(t, "order-17", dead.Envelope.OrderingKey)
	require.Equal(t, "text/plain", dead.Envelope.ContentType)
	require.Equal(t, "shop", dead.Envelope.Source)
	require.Equal(t, occurredAt, dead.Envelope.OccurredAt.UTC())
	require.Equal(t, "order", dead.Envelope.Message.Metadata.Get("event"))
	require.Contains(t, dead.LastError, "WebhookConfig.Describe")
}

func refusedEventIsRetained(t *testing.T, b *webhookBench) {
	b.refuseChanged = true
	b.requireOK(t, "placed", "placed")

	require.Equal(t, http.StatusConflict, b.post(t, "paid"))
	require.Equal(t, http.StatusConflict, b.post(t, "paid"))

	b.requireDead(t, "paid")
}

func replayedConflictIsNotStoredAgain(t *testing.T, b *webhookBench) {
	b.requireOK(t, "placed", "paid")
	_, err := b.store.ReplayDead(t.Context(), b.requireDead(t, "paid")[0].Seq)
	require.NoError(t, err)

	b.requireOK(t, "paid")

	b.requireDead(t)
	b.requireAccepted(t, 2)
}

func resendLeavesAnEditedConflictUnchanged(t *testing.T, b *webhookBench) {
	b.requireOK(t, "placed", "paid")
	_, err := b.store.EditDead(t.Context(), b.requireDead(t, "paid")[0].Seq, inbox.Edit{Payload: []byte("corrected"), By: "ana"})
	require.NoError(t, err)

	b.requireOK(t, "paid")

	b.requireDead(t)
	b.requireAccepted(t, 2)
}

func keyMakesAChangedResendADuplicate(t *testing.T, b *webhookBench) {
	b.refuseChanged = true
	b.describe = func(e *inboxstore.Envelope) { e.IdempotencyKey = e.Message.UUID }

	b.requireOK(t, "attempt 1", "attempt 2")

	b.requireDead(t)
	b.requireAccepted(t, 1)
}

func onlyOtherContentConflictsWithACanceledEvent(t *testing.T, b *webhookBench) {
	b.refuseChanged = true
	b.requireOK(t, "placed")
	_, err := b.store.Cancel(t.Context(), consumer, "17")
	require.NoError(t, err)

	b.requireOK(t, "placed")
	require.Equal(t, http.StatusConflict, b.post(t, "paid"))

	b.requireDead(t, "paid")
	b.requireAccepted(t, 0)
}

func erasedEventIDStoresNothing(t *testing.T, b *webhookBench) {
	b.requireOK(t, "placed", "paid")
	_, err := b.store.Erase(t.Context(), inbox.Erasure{MessageID: "17"})
	require.NoError(t, err)

	b.refuseChanged = true
	b.requireOK(t, "placed", "paid", "shipped")

	b.requireDead(t)
	b.requireAccepted(t, 0)
}

// encodingStore changes each payload, as a wrapper that encrypts would. It returns no results with an error.
type encodingStore struct{ inboxstore.Acceptor }

func (s encodingStore) AcceptOwn(ctx context.Context, envelopes ...inboxstore.Envelope) ([]inboxstore.Result, error) {
	encoded := slices.Clone(envelopes)
	for i, e := range envelopes {
		encoded[i].Message = e.Message.Copy()
		encoded[i].Message.Payload = bytes.ToUpper(e.Message.Payload)
	}

	results, err := s.Acceptor.AcceptOwn(ctx, encoded...)
	if err != nil {
		return nil, err
	}
	return results, nil
}

func conflictPassesThroughTheWrapperOfTheStore(t *testing.T, b *webhookBench) {
	b.acceptor = encodingStore{b.store}

	b.requireOK(t, "placed", "paid")

	b.requireDead(t, "PAID")
}
