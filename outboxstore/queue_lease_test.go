package outboxstore_test

import (
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// A forwarder that has claimed a row again can name both leases in one write. The row was not skipped.
func TestStoreReportsNoLostLeaseForARowThatItChanged(t *testing.T) {
	outbox := newStore(t)
	_, err := outbox.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage("m", nil)})
	require.NoError(t, err)

	claimed, err := outbox.Claim(t.Context(), outboxstore.ClaimRequest{Owner: "test", Limit: 1, Lease: time.Hour})
	require.NoError(t, err)
	current := claimed[0].Lease
	former := outboxstore.Lease{Seq: current.Seq, Receipt: "former"}

	n, err := outbox.Release(t.Context(), []outboxstore.Release{{Lease: former}, {Lease: current}})

	require.NoError(t, err)
	require.Equal(t, 1, n)
}
