//go:build extended

package control_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// This file tests that an erasure removes the hashes of a payload that no stored row leads to.

func TestF5_RepeatedErasureDeletesAReusedID(t *testing.T) {
	for name, repeated := range map[string]inbox.Erasure{"by ID": {MessageID: "m1"}, "by tenant": {Tenant: "acme"}} {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				f := newInboxFixture(t, s)
				f.redeliver("m1")
				rowID := f.buryReused(reusedID("m1", 1), "m1")

				// While the original ID is not erased, only this row keeps a resend from being stored again.
				_, err := f.store.Erase(t.Context(), inbox.Erasure{MessageID: rowID})
				require.NoError(t, err)
				require.NotEmpty(t, f.dump(rowID))

				f.erase(repeated, inbox.EraseResult{})

				require.Empty(t, f.dump(rowID))
				require.Equal(t, inbox.Duplicate, f.redeliver("m1"))
			})
		})
	}
}

func TestF5_ErasureByTenantFindsTheOriginalOfAReusedID(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		other := f
		other.tenant = "globex"

		f.redeliver("m1")
		replayed := reusedID("m1", 1) // only its inbox row is left
		f.redeliver(replayed)
		withOtherUUID := f.buryReused(reusedID("m1", 2), "a UUID that is not the ID")

		other.redeliver("m2")
		ofUnerasedID := reusedID("m2", 1)
		f.redeliver(ofUnerasedID)
		ofUnknownID := reusedID("m3", 1)
		f.redeliver(ofUnknownID)

		_, err := f.store.Erase(t.Context(), inbox.Erasure{Tenant: f.tenant})
		require.NoError(t, err)

		require.Empty(t, f.dump(replayed))
		require.Empty(t, f.dump(withOtherUUID))
		require.Equal(t, inbox.Duplicate, f.redeliver(ofUnerasedID))
		require.Equal(t, inbox.Duplicate, f.redeliver(ofUnknownID))
	})
}

// The erasure deletes all rows of the message under its running handler.
func TestF5_RunningReusedMessageLeavesNoTrace(t *testing.T) {
	outcomes := map[string]error{
		"success":           nil,
		"failure":           errors.New("MARKER-4711"),
		"permanent failure": middleware.Permanent(errors.New("MARKER-4711")),
	}

	for name, outcome := range outcomes {
		t.Run(name, func(t *testing.T) {
			onSQL(t, func(t *testing.T, s stores) {
				f := newInboxFixture(t, s)
				f.redeliver("m1")
				rowID := f.buryReused(reusedID("m1", 1), "m1")
				_, err := s.inbox.(*inboxstore.Store).ReplayDead(t.Context(), f.finding(rowID, inbox.StateDead).Seq)
				require.NoError(t, err)

				started := make(chan string, 10)
				erased := make(chan struct{})
				r, err := router.New(router.Config{Inbox: f.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
				require.NoError(t, err)
				r.AddConsumerHandler(f.consumer, "orders", router.Configure(make(fake.Subscription), router.SubscriberConfig{Mode: router.Leased}), func(msg *message.Message) error {
					started <- msg.UUID
					<-erased
					return outcome
				})
				testutil.Run(t, r)
				testutil.Receive(t, "the replay", started, testutil.Within(30*time.Second))

				_, err = f.store.Erase(t.Context(), inbox.Erasure{MessageID: "m1"})
				close(erased)
				require.NoError(t, err)
				require.NoError(t, r.Close())

				require.Empty(t, f.dump(rowID))
				require.Empty(t, f.dump(f.secret))
				require.Empty(t, started, "the handler has run again")
			})
		})
	}
}

func TestF5_ErasureRemovesTheDigestOfATenantlessCopy(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		const digest, otherDigest = 4711, 815
		f := newInboxFixture(t, s)
		tenantless := f
		tenantless.tenant = ""
		other := f
		other.tenant = "globex"

		// The stored row of the throttled message, which names its intake, is purged.
		f.processWithDigest(f.consumer, "m1", digest)
		tenantless.processWithDigest("intake", "m1", digest)
		tenantless.processWithDigest("another payload", "m1", otherDigest)
		other.processWithDigest("another tenant", "m1", digest)

		tenantless.consumer = "has a dead message"
		tenantless.buryWithDigest("m1", otherDigest)
		tenantless.processWithDigest(tenantless.consumer, "m1", digest)

		tenantless.consumer = "has a waiting message"
		tenantless.postpone("m1#"+strings.Repeat("0", 26), "")
		tenantless.processWithDigest(tenantless.consumer, "m1", digest)

		f.erase(inbox.Erasure{Tenant: f.tenant}, inbox.EraseResult{})

		withDigest := newBulkFixture(t, s).lines("SELECT consumer FROM inbox_messages WHERE digest IS NOT NULL ORDER BY consumer")
		require.Equal(t, []string{"another payload", "another tenant", "has a dead message", "has a waiting message"}, withDigest)
	})
}
