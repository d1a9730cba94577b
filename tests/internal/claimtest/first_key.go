package claimtest

import (
	"testing"
	"time"
)

// FirstKey tests that a queue which has had no ordering keys finds the first key in one claim, and
// leases its rows in order with the others. The queue must be new.
func FirstKey(t *testing.T, q Queue) {
	ctx := t.Context()
	add(t, q, row{id: "a"}, row{id: "b", payload: 1000}, row{id: "c"})
	leases := expect(ctx, t, q, 1, "a")
	expect(ctx, t, q, 10, "b")
	expire(t, q, leases)
	expect(ctx, t, q, 10, "a", "c")
	expect(ctx, t, q, 10)

	add(t, q, row{id: "k1", key: "k", age: time.Hour}, row{id: "d"}, row{id: "k2", key: "k"}, row{id: "e"})
	expect(ctx, t, q, 2, "k1", "d")
	expect(ctx, t, q, 10, "e")
}
