//go:build extended

package control_test

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// describeUnfinished returns the ID and state of each message.
func describeUnfinished(messages []inbox.UnfinishedMessage) (lines []string) {
	for _, m := range messages {
		lines = append(lines, m.MessageID+" "+string(m.State))
	}
	return lines
}

// processWithDigest inserts a processed inbox row for the fixture's tenant.
func (f inboxFixture) processWithDigest(consumer, id string, digest int64) {
	f.t.Helper()
	outcome, err := f.deliver(f.t.Context(), inbox.Key{Consumer: consumer, MessageID: id, Tenant: f.tenant, Digest: digest}, nil)
	require.NoError(f.t, err)
	require.Equal(f.t, inbox.Fresh, outcome)
}

func (f inboxFixture) buryWithDigest(id string, digest int64) {
	f.t.Helper()
	dead := inbox.Dead{Consumer: f.consumer, MessageID: id, Tenant: f.tenant, Topic: "orders", Payload: []byte(f.secret), Error: f.secret}
	require.NoError(f.t, storeapi.InboxOf(f.store).Bury(f.t.Context(), dead, delivery.Details{UUID: id, Digest: digest, NoHook: true}))
}

func TestF5_FinishedOnlySparesWhatAnErasureWouldCancel(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.fillEveryState()
		f.processWithDigest(rowformat.DeadHookConsumer(f.consumer), "acme-dead", 7)

		unfinishedIDs := []string{"acme-pending", "acme-scheduled", "acme-retrying", "acme-dead", "acme-edited"}
		dumpUnfinished := func() (lines []string) {
			for _, id := range unfinishedIDs {
				lines = append(lines, f.dump(id)...)
			}
			return lines
		}
		before := dumpUnfinished()
		dead := f.finding("acme-dead", inbox.StateDead)

		finishedErrors := f.errorCount(1, "message_id = 'acme-superseded'")
		spared := f.erase(inbox.Erasure{Tenant: "acme", FinishedOnly: true}, inbox.EraseResult{Messages: 3, Spared: 5, Errors: finishedErrors})

		want := []string{"acme-pending accepted", "acme-scheduled accepted", "acme-retrying waiting", "acme-dead dead", "acme-edited accepted"}
		require.Equal(t, want, describeUnfinished(spared))
		require.Equal(t, inbox.UnfinishedMessage{State: inbox.StateDead, Consumer: "billing", Topic: "orders", MessageID: "acme-dead", Seq: dead.Seq}, spared[3])
		require.Equal(t, before, dumpUnfinished())
		for _, line := range f.dump(f.secret) {
			require.Contains(t, before, line, "only the spared messages have data")
		}

		f.erase(inbox.Erasure{MessageID: "acme-dead", FinishedOnly: true}, inbox.EraseResult{Spared: 1})
		require.Equal(t, before, dumpUnfinished())

		canceled := f.erase(inbox.Erasure{Tenant: "acme"}, inbox.EraseResult{Messages: 6, Canceled: 5, Errors: f.errorCount(1, "name = 'billing'")})
		require.Equal(t, spared, canceled)
		require.Empty(t, f.dump(f.secret))
	})
}

// Without the digest of the processed message, the other one would be skipped as its duplicate.
func TestF5_FinishedOnlySparesTheIDOfASparedMessage(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.buryWithDigest("displaced", 1)
		f.processWithDigest(f.consumer, "displaced", 2)

		copyID := "delivered#" + strings.Repeat("0", 26)
		f.postpone(copyID, "")
		f.processWithDigest(f.consumer, "delivered", 2)
		before := slices.Concat(f.dump("displaced"), f.dump("delivered"))

		spared := f.erase(inbox.Erasure{Tenant: "acme", FinishedOnly: true}, inbox.EraseResult{Spared: 2})

		require.Equal(t, []string{"displaced dead", copyID + " waiting"}, describeUnfinished(spared))
		require.Equal(t, before, slices.Concat(f.dump("displaced"), f.dump("delivered")))
	})
}

func TestF5_FinishedOnlySparesTheIDOfAMessageWithAnUnknownTenant(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		f.buryUnattributed("delivered#" + strings.Repeat("0", 26))
		f.processWithDigest("audit", "delivered", 2)
		before := f.dump("delivered")

		f.erase(inbox.Erasure{Tenant: "acme", FinishedOnly: true}, inbox.EraseResult{Unattributed: 1})

		require.Equal(t, before, f.dump("delivered"))
	})
}

// The messages are canceled when the erasure reads them. One is pending again when it locks them.
func TestF5_FinishedOnlyDecidesUnderTheLock(t *testing.T) {
	onEngines(t, func(t *testing.T, s stores) {
		f := newInboxFixture(t, s)
		for _, id := range []string{"finished", "revived"} {
			f.accept(id, "", 0)
			f.cancel(t.Context(), id, true, inbox.StateCanceled)
		}

		revive := sync.OnceFunc(func() {
			f.exec("UPDATE inbox_stored SET state = 'accepted', finished_at = NULL WHERE message_id = 'revived'")
			f.exec("UPDATE inbox_messages SET state = 'a' WHERE message_id = 'revived'")
		})
		store, hook := hookedStore(s)
		hook.beforeQuery = func(query string, args []any) []any {
			if locksPage(query) {
				revive()
			}
			return args
		}

		result, err := store.Erase(t.Context(), inbox.Erasure{Tenant: "acme", FinishedOnly: true})

		require.NoError(t, err)
		require.Equal(t, inbox.EraseResult{Messages: 1, Spared: 1}, withoutList(result))
		require.False(t, f.finding("revived", inbox.StateAccepted).Erased)
		require.True(t, f.finding("finished", inbox.StateCanceled).Erased)
	}, "postgres", "mariadb")
}

func TestF5_FinishedOnlyErasesTheHandlersOwnMessage(t *testing.T) {
	for name, cfg := range map[string]router.SubscriberConfig{"in a transaction": {}, "leased": {Mode: router.Leased}} {
		t.Run(name, func(t *testing.T) {
			onEngines(t, func(t *testing.T, s stores) {
				f := newInboxFixture(t, s)
				f.bury("refund")
				f.accept("closed", "", 0)

				r, err := router.New(router.Config{Inbox: f.inbox, EnableInbox: router.On, EnableOutbox: router.Off}, nil)
				require.NoError(t, err)
				r.AddConsumerHandler(f.consumer, "orders", router.Configure(make(fake.Subscription), cfg), func(msg *message.Message) error {
					result, err := f.store.Erase(msg.Context(), inbox.Erasure{Tenant: f.tenant, FinishedOnly: true})
					assert.Equal(t, inbox.EraseResult{Messages: 1, Spared: 1}, withoutList(result))
					return err
				})
				testutil.Run(t, r)

				f.awaitState("closed", inbox.StateHandled)
				require.True(t, f.finding("closed", inbox.StateHandled).Erased)
				f.finding("refund", inbox.StateDead)
			}, "sqlite", "postgres")
		})
	}
}
