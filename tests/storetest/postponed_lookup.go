package storetest

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

func failedWithKey(id, orderingKey string) delivery.Postponed {
	p := failedDelivery(id)
	p.OrderingKey = orderingKey
	return p
}

// routed returns the context with which a router's handler calls the store.
func (b *storedBench) routed(ctx context.Context) context.Context {
	return &delivery.Delivery{
		Context: ctx,
		Handler: b, Subscription: ctx,
	}
}

// fromBroker returns details with the origin of a broker's message.
func fromBroker(details delivery.Details) delivery.Details {
	details.Origin = rowformat.Origin{Broker: true, KeyConfirmed: true}
	return details
}

func concurrentDeliveriesFindTheirStoredMessages(t *testing.T, b *storedBench) {
	const unusual = "É \"<\\\t\u2028😀 "
	longest := strings.Repeat("x", inbox.MaxID)

	for _, text := range []string{"retrying", unusual, longest, "null", "007"} {
		b.postpone(t, b.routed(t.Context()), failedWithKey(text, text), never)
	}

	accepted := inboxEnvelope("accepted")
	accepted.OrderingKey = "accepted"
	b.accept(t, accepted)

	dead := inbox.Dead{
		Consumer:  consumer,
		MessageID: "dead",
		Topic:     "orders",
		Payload:   failedDelivery("dead").Payload,
		Error:     "failed",
		Attempts:  1,
	}
	details := fromBroker(delivery.Details{UUID: "dead", OrderingKey: "dead"})
	require.NoError(t, storeapi.InboxOf(b).Bury(b.routed(t.Context()), dead, details))

	var calls sync.WaitGroup
	defer calls.Wait()

	check := func(id, orderingKey string, wantQueued bool) {
		calls.Go(func() {
			details := fromBroker(delivery.Details{Queueing: delivery.BehindOptions{AckIfStoredUnchanged: true}})
			kept, hasCopy, err := storeapi.InboxOf(b).Behind(b.routed(t.Context()), failedWithKey(id, orderingKey), details)
			assert.NoError(t, err)
			assert.False(t, hasCopy)
			assert.Equal(t, wantQueued, kept, "ID %q, ordering key %q", id, orderingKey)
		})
	}

	for i, text := range []string{"retrying", unusual, longest, "null", "007", "accepted", "dead", "new"} {
		blocksItsKey := text != "dead" && text != "new"
		check(fmt.Sprint("later ", i), text, blocksItsKey)

		isStoredUnchanged := text != "accepted" && text != "new"
		check(text, "", isStoredUnchanged)
	}
}

// Subscribers that order by record key and by partition must not overtake each other's stored messages.
func recordKeyStaysUnderOneOrderingKey(t *testing.T, b *storedBench) {
	const record, partition = "record", "partition"
	for i, test := range []struct {
		stored    []string
		own, want string // want is the key under which the message is stored, if any
	}{
		{own: record},
		{own: partition},
		{stored: []string{"other record"}, own: record},
		{stored: []string{"other record"}, own: partition},
		{stored: []string{record}, own: record, want: record},
		{stored: []string{record}, own: partition, want: record},
		{stored: []string{partition}, own: record, want: partition},
		{stored: []string{partition}, own: partition, want: partition},
		{stored: []string{partition, record}, own: record, want: record},
		{stored: []string{partition, record}, own: partition, want: record},
	} {
		for _, redelivery := range []bool{false, true} {
			unique := func(name string) string { return fmt.Sprint(name, i, redelivery) }
			for _, key := range test.stored {
				b.postpone(t, t.Context(), failedWithKey(unique(key), unique(key)), never)
			}

			details := delivery.Details{
				RecordKeys: delivery.RecordKeys{Record: unique(record), Partition: unique(partition)},
				Queueing:   delivery.BehindOptions{AckIfStoredUnchanged: redelivery},
			}

			p := failedWithKey(unique("new"), unique(test.own))
			kept, _, err := storeapi.InboxOf(b).Behind(b.routed(t.Context()), p, fromBroker(details))
			require.NoError(t, err)
			assert.Equal(t, test.want != "", kept, "%+v", test)

			lane, err := storeapi.InboxOf(b).Lane(t.Context(), p, details)
			require.NoError(t, err)
			assert.Equal(t, unique(cmp.Or(test.want, test.own)), lane.Key, "%+v", test)
			assert.Equal(t, !kept, lane.FirstMessageID == "", "%+v", test)
			assert.Equal(t, test.own == record && test.want == partition, lane.UsesSharedKey, "%+v", test)

			if kept {
				require.NoError(t, inboxtest.Protocol(b).Retire(t.Context(), plainKey(unique(test.want))))
				kept, _, err = inboxtest.Protocol(b).Behind(t.Context(), failedWithKey(unique("next"), unique(test.want)))
				require.NoError(t, err)
				assert.True(t, kept, "the message was stored under another key: %+v", test)
			}
		}
	}
}
