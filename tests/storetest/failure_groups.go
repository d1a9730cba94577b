package storetest

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// summarizeGroups checks the timestamps of the failure groups, and returns one line for each group without
// them.
func summarizeGroups(t *testing.T, found inbox.Failures, err error) (lines []string) {
	t.Helper()

	require.NoError(t, err)
	require.False(t, found.More())

	for _, g := range found.Groups {
		require.WithinDuration(t, time.Now(), g.First, 2*time.Hour)
		require.WithinDuration(t, time.Now(), g.Last, 2*time.Hour)
		require.False(t, g.Last.Before(g.First))
		lines = append(lines, fmt.Sprintf("%s%s: %s: %d dead, %d failing, last %s", g.Consumer, g.Topic, g.Error,
			g.Dead, g.Failing, g.MessageID))
	}

	return lines
}

func failuresOfTheInboxAreGrouped(t *testing.T, store FindingInbox) {
	bury := func(dead inbox.Dead) {
		t.Helper()

		dead.Topic = "orders"
		dead.Attempts = 3
		require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), dead))

		// Wait for the next millisecond, so that each dead message has a distinct timestamp.
		for died := time.Now().UnixMilli(); time.Now().UnixMilli() == died; {
			runtime.Gosched()
		}
	}

	for i := range 3 {
		bury(inbox.Dead{
			Consumer:  "billing",
			MessageID: fmt.Sprint("a", i),
			Error:     fmt.Sprintf("order %d: rate is missing\nat billing.go:17", i),
		})
	}
	bury(inbox.Dead{Consumer: "billing", MessageID: "b", Error: "no customer 0198c6d2-70f4-7d1e-9b39-4f0c2f1be5a1"})
	bury(inbox.Dead{Consumer: "mailing", MessageID: "a0", Error: "order 7: rate is missing"})

	_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), delivery.Postponed{
		Key:   inbox.Key{Consumer: "billing", MessageID: "c"},
		UUID:  "c",
		Topic: "payments",
		Error: "order 12: rate is missing",
	}, retryAfter(time.Hour))
	require.NoError(t, err)

	found, err := store.FailureGroups(t.Context(), inboxstore.DeadFilter{})
	require.Equal(t, []string{
		"billing: order #: rate is missing: 3 dead, 1 failing, last c",
		"mailing: order #: rate is missing: 1 dead, 0 failing, last a0",
		"billing: no customer #: 1 dead, 0 failing, last b",
	}, summarizeGroups(t, found, err))

	require.Equal(t, "order 12: rate is missing", found.Groups[0].LastError)
	require.Zero(t, found.Groups[0].Seq, "a message that fails is named by its id")
	require.NotZero(t, found.Groups[1].Seq)

	group := found.Groups[0].Error

	t.Run("groups are filtered", func(t *testing.T) {
		found, err := store.FailureGroups(t.Context(), inboxstore.DeadFilter{
			Consumer: "billing",
			Topic:    "orders",
			Group:    group,
		})
		require.Equal(t, []string{"billing: order #: rate is missing: 3 dead, 0 failing, last a2"},
			summarizeGroups(t, found, err))

		found, err = store.FailureGroups(t.Context(), inboxstore.DeadFilter{Age: time.Hour})
		require.Empty(t, summarizeGroups(t, found, err))
	})

	t.Run("messages are listed by group", func(t *testing.T) {
		waiting, err := store.(retryQueueOperator).ListWaiting(t.Context(), inboxstore.DeadFilter{Group: group})
		require.NoError(t, err)
		require.Len(t, waiting, 1)

		failing, err := store.Failing(t.Context(), inboxstore.DeadFilter{Group: "no customer #"})
		require.NoError(t, err)
		require.Empty(t, failing)

		rows, err := store.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: "billing", Group: group, Limit: 2})
		require.NoError(t, err)
		require.Len(t, rows, 2)

		rows, err = store.ListDead(t.Context(), inboxstore.DeadFilter{
			Consumer: "billing",
			Group:    group,
			Limit:    2,
			After:    rows[1].Seq,
		})
		require.NoError(t, err)
		require.Len(t, rows, 1)
	})

	t.Run("a group is replayed", func(t *testing.T) {
		changed, err := store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Consumer: "billing", Group: group})
		require.NoError(t, err)
		require.Equal(t, inboxstore.Changed{Asked: 3, Changed: 3}, changed)

		found, err := store.FailureGroups(t.Context(), inboxstore.DeadFilter{Consumer: "billing"})
		require.Equal(t, []string{
			"billing: order #: rate is missing: 0 dead, 1 failing, last c",
			"billing: no customer #: 1 dead, 0 failing, last b",
		}, summarizeGroups(t, found, err), "the replayed messages have not failed since")
	})

	t.Run("an invalid group is rejected", func(t *testing.T) {
		_, err := store.FailureGroups(t.Context(), inboxstore.DeadFilter{Group: "\x00"})
		require.ErrorContains(t, err, "DeadFilter.Group")
	})
}

func failuresOfTheOutboxAreGrouped(t *testing.T, store FindingOutbox) {
	// Each message is rejected once. The first two become dead, and the other two will be retried.
	for i := range 4 {
		e := envelope(fmt.Sprint("m", i))
		if i == 3 {
			e.OrderingKey = "k"
		}

		_, err := store.AppendOwn(t.Context(), e)
		require.NoError(t, err)
		claimed, err := store.Claim(t.Context(), outboxstore.ClaimRequest{
			Owner: "forwarder",
			Limit: 1,
			Lease: time.Minute,
		})
		require.NoError(t, err)

		_, err = queuetest.Of(store).Reject(t.Context(), []storage.Rejection{
			{
				Lease:   claimed[0].Lease,
				Error:   fmt.Sprintf("504 no exchange %d", i),
				Allowed: 1 + i/2,
				Delay:   3 * time.Hour,
			},
		})
		require.NoError(t, err)
	}

	// This message is rejected with a similar error, and then published.
	_, err := store.AppendOwn(t.Context(), envelope("published"))
	require.NoError(t, err)

	claim := outboxstore.ClaimRequest{Owner: "forwarder", Limit: 1, Lease: time.Minute}
	claimed, err := store.Claim(t.Context(), claim)
	require.NoError(t, err)
	_, err = queuetest.Of(store).Reject(t.Context(), []storage.Rejection{{
		Lease:   claimed[0].Lease,
		Error:   "504 no exchange 4",
		Allowed: 2,
	}})
	require.NoError(t, err)

	claimed, err = store.Claim(t.Context(), claim)
	require.NoError(t, err)
	_, err = store.Complete(t.Context(), []outboxstore.Lease{claimed[0].Lease}, retainRows)
	require.NoError(t, err)

	_, err = store.AppendOwn(t.Context(), envelope("waits"))
	require.NoError(t, err)

	found, err := store.FailureGroups(t.Context(), outboxstore.Filter{})
	require.Len(t, summarizeGroups(t, found, err), 1)

	g := found.Groups[0]
	require.Equal(t, "orders", g.Topic)
	require.Equal(t, "# no exchange #", g.Error)
	require.Equal(t, 2, g.Dead)
	require.Equal(t, 2, g.Failing)

	t.Run("the ordering key is ignored", func(t *testing.T) {
		found, err := store.FailureGroups(t.Context(), outboxstore.Filter{OrderingKey: "other"})
		require.Len(t, summarizeGroups(t, found, err), 1)
	})

	t.Run("a tenant is rejected", func(t *testing.T) {
		_, err := store.FailureGroups(t.Context(), outboxstore.Filter{Tenant: "other"})
		require.ErrorContains(t, err, "Filter.Tenant must be empty")
	})

	t.Run("messages are listed by group", func(t *testing.T) {
		rows, err := store.List(t.Context(), outboxstore.Filter{Topic: "orders", Group: g.Error})
		require.NoError(t, err)
		require.Len(t, rows, 4, "the published message is not listed")
	})

	t.Run("a group is requeued", func(t *testing.T) {
		changed, err := store.RequeueAll(t.Context(), outboxstore.Filter{Topic: "orders", Group: g.Error})
		require.NoError(t, err)
		require.Equal(t, outboxstore.Changed{Asked: 2, Changed: 2}, changed)

		found, err := store.FailureGroups(t.Context(), outboxstore.Filter{Topic: "orders", Group: g.Error})
		require.Len(t, summarizeGroups(t, found, err), 1)
		require.Equal(t, 0, found.Groups[0].Dead)
		require.Equal(t, 2, found.Groups[0].Failing, "the requeued messages have not been rejected since")
	})

	t.Run("another topic has no groups", func(t *testing.T) {
		found, err := store.FailureGroups(t.Context(), outboxstore.Filter{Topic: "others"})
		require.Empty(t, summarizeGroups(t, found, err))
	})
}
