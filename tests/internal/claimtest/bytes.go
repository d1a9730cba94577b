package claimtest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// Bytes tests ClaimRequest.MaxBytes on an empty queue.
func Bytes(t *testing.T, q Queue) {
	ctx := t.Context()
	_, err := q.Claim(ctx, outboxstore.ClaimRequest{Owner: "test", Limit: 1, Lease: time.Hour, MaxBytes: -1})
	require.ErrorContains(t, err, "MaxBytes must not be negative, got -1")

	// Payload and metadata both count, and an oversized message is claimed.
	add(t, q, row{id: "a", payload: 600}, row{id: "b", metadata: 600}, row{id: "c"}, row{id: "huge", payload: 50_000, age: time.Hour})
	leases := expect(ctx, t, q, 10, "huge")
	leases = append(leases, expect(ctx, t, q, 10, "a", "b")...)
	leases = append(leases, expect(ctx, t, q, 10, "c")...)

	// Expired leases that did not fit are found by the next claim.
	expire(t, q, leases)
	expect(ctx, t, q, 10, "huge")
	expect(ctx, t, q, 10, "a", "b")
	expect(ctx, t, q, 10, "c")

	// A smaller or earlier due row does not overtake the rows of its key.
	add(t, q, row{id: "k1", key: "k", payload: 600}, row{id: "k2", key: "k", payload: 600}, row{id: "k3", key: "k", age: time.Hour})
	expect(ctx, t, q, 10, "k1", "k2")
	expect(ctx, t, q, 10)

	// A claim that wraps around to the first key has one limit for both parts.
	add(t, q, row{id: "p", key: "p"})
	expect(ctx, t, q, 1, "p")
	add(t, q, row{id: "z", key: "z", payload: 600}, row{id: "l", key: "l", payload: 600}, row{id: "m", key: "m", payload: 600})
	expect(ctx, t, q, 10, "z", "l")
	expect(ctx, t, q, 10, "m")
}
