package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// This file tests the operations for messages that a cqrs processor has ignored.

// dropIgnored begins the messages in one transaction, and drops the first n of them before the commit.
func (b *storedBench) dropIgnored(t *testing.T, n int, keys ...inbox.Key) (histories []delivery.History) {
	t.Helper()

	err := b.work.Do(t.Context(), func(ctx context.Context) (err error) {
		for _, key := range keys {
			outcome, err := b.TryBegin(ctx, key)
			require.NoError(t, err)
			require.Equal(t, inbox.Fresh, outcome)
		}

		anyHandlerRan := n < len(keys)
		histories, err = storeapi.InboxOf(b.StoredStore).DropIgnored(ctx, keys[:n], anyHandlerRan)
		return err
	})
	require.NoError(t, err)

	return histories
}

func ignoredMessageFreesItsIDAndKey(t *testing.T, b *storedBench) {
	keyed := inbox.Key{Consumer: consumer, MessageID: "keyed", Tenant: "acme", IdempotencyKey: "order-17"}
	sameKey := keyed
	sameKey.MessageID = "same key"

	b.dropIgnored(t, 2, plainKey("plain"), keyed, plainKey("handled"))

	b.requireHandled(t, inbox.Fresh, b.StoredStore, plainKey("plain"))
	b.requireHandled(t, inbox.Fresh, b.StoredStore, sameKey)
	b.requireHandled(t, inbox.Duplicate, b.StoredStore, plainKey("handled"))
}

func ignoredMessageIsAcceptedAgain(t *testing.T, b *storedBench) {
	e := inboxEnvelope("a")
	e.IdempotencyKey = "order-17"
	b.accept(t, e)
	messages, _ := subscribe(t, b.StoredStore, fastPolling())

	msg := awaitDelivery(t, messages)
	b.dropIgnored(t, 1, deliveredKey(t, msg))
	msg.Ack()

	b.requireStored(t, inboxstore.Stored{})
	require.Equal(t, inboxstore.Accepted, b.accept(t, e)[0].Outcome)

	resent := awaitDelivery(t, messages)
	b.handleAndAck(t, resent)
}

func historyShowsWhetherAMessageMustRun(t *testing.T, b *storedBench) {
	store := storeapi.InboxOf(b.StoredStore)
	const failedPayload = "refund"

	keyOf := func(id, payload string) inbox.Key {
		key := plainKey(id)
		key.Digest = knownid.Digest(id, []byte(payload), nil)
		return key
	}
	details := func(id string, inHandler bool) delivery.Details {
		origin := rowformat.Origin{Broker: true, KeyConfirmed: true}
		return delivery.Details{Origin: origin, UUID: id, Digest: keyOf(id, failedPayload).Digest, FailedInHandler: inHandler}
	}
	count := func(id string, inHandler bool) {
		_, err := store.Fail(t.Context(), delivery.Failure{Consumer: consumer, MessageID: id, Error: "failed"}, details(id, inHandler))
		require.NoError(t, err)
	}
	postpone := func(id string, inHandler bool) {
		p := delivery.Postponed{Key: keyOf(id, failedPayload), UUID: id, Topic: "in", Payload: []byte(failedPayload), Error: "failed"}
		_, _, err := store.Postpone(t.Context(), p, func(int) time.Duration { return time.Hour }, details(id, inHandler))
		require.NoError(t, err)
	}
	bury := func(id string, inHandler bool) {
		dead := inbox.Dead{Consumer: consumer, MessageID: id, Topic: "in", Payload: []byte(failedPayload), Error: "failed", Attempts: 1}
		require.NoError(t, store.Bury(t.Context(), dead, details(id, inHandler)))
	}

	cases := []struct {
		id           string
		fail         func(id string, inHandler bool)
		inHandler    bool
		otherPayload bool
		want         delivery.History
	}{
		{id: "new", fail: func(string, bool) {}},
		{id: "counted in a middleware", fail: count, want: delivery.History{HasCount: true}},
		{id: "counted in the handler", fail: count, inHandler: true, want: delivery.History{MustRun: true, HasCount: true}},
		{id: "retrying after a middleware", fail: postpone, want: delivery.History{HasCount: true}},
		{id: "retrying after the handler", fail: postpone, inHandler: true, want: delivery.History{MustRun: true, HasCount: true}},
		{id: "dead", fail: bury, want: delivery.History{MustRun: true}},
		{id: "beside a retry", fail: postpone, inHandler: true, otherPayload: true},
		{id: "beside a dead message", fail: bury, inHandler: true, otherPayload: true},
	}

	var keys []inbox.Key
	var wanted []delivery.History
	for _, c := range cases {
		c.fail(c.id, c.inHandler)

		key := keyOf(c.id, failedPayload)
		if c.otherPayload {
			key = keyOf(c.id, "shipment")
		}

		history, err := store.ReadHistory(t.Context(), key)
		require.NoError(t, err)
		require.Equal(t, c.want, history, c.id)

		keys = append(keys, key)
		wanted = append(wanted, c.want)
	}

	require.Equal(t, wanted, b.dropIgnored(t, len(keys), keys...))
}

func historyComparesARowWithoutADigest(t *testing.T, b *storedBench) {
	store := storeapi.InboxOf(b.StoredStore)
	dead := inbox.Dead{Consumer: consumer, MessageID: "a", Topic: "in", Payload: []byte("refund"), Error: "failed", Attempts: 1}
	require.NoError(t, store.Bury(t.Context(), dead, delivery.Details{Broker: true, UUID: "a"}))

	b.do(t, b.work.Dialect().Rewrite(`UPDATE inbox_stored SET digest = NULL WHERE seq > 0`))

	for payload, mustRun := range map[string]bool{"refund": true, "shipment": false} {
		key := plainKey("a")
		key.Digest = knownid.Digest("a", []byte(payload), nil)

		history, err := store.ReadHistory(t.Context(), key)
		require.NoError(t, err)
		require.Equal(t, mustRun, history.MustRun, payload)
	}
}
