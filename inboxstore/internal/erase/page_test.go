package erase_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// A broker's delivery of an accepted message takes its inbox row without locking the stored row. That can happen after the
// erasure has read the page for the last time. The handler has then run, so the message must not be reported as canceled.
func TestF5_ErasureNoticesOneTakenInboxRowInAPage(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(tenantMessage("taken"))
	in.Accept(tenantMessage("pending"))
	in.Bury(tenantMessage("dead"))

	// SQLite has one writer, so a trigger stands in for the delivery. The erasure inserts the dead message's inbox row
	// between its last read and its update of the other inbox rows.
	exec(t, in, `CREATE TRIGGER delivery AFTER INSERT ON inbox_messages WHEN NEW.message_id = 'dead'
		BEGIN UPDATE inbox_messages SET state = 'p' WHERE message_id = 'taken'; END`)

	result := erase(t, in, inbox.Erasure{Tenant: tenant})

	requireErased(t, in, "taken", inbox.StateHandled)
	requireErased(t, in, "pending", inbox.StateCanceled)
	requireErased(t, in, "dead", inbox.StateCanceled)
	require.Equal(t, 2, result.Canceled)
}

func TestF5_ErasureNoticesAChangeBetweenItsPlanAndItsLocks(t *testing.T) {
	in := inboxfixture.New(t)
	in.Postpone(tenantMessage("taken"), time.Hour)
	in.Accept(tenantMessage("pending"))

	// The trigger stands in for a delivery. An erasure locks the failure counts before it reads the rows again.
	exec(t, in, `CREATE TRIGGER delivery AFTER DELETE ON inbox_failures WHEN OLD.message_id = 'pending'
		BEGIN INSERT OR IGNORE INTO inbox_messages (consumer, message_id, tenant_id) VALUES ('billing', 'taken', 'acme');
		END`)

	result := erase(t, in, inbox.Erasure{Tenant: tenant})

	requireErased(t, in, "taken", inbox.StateHandled)
	require.Equal(t, 1, result.Canceled)
}

func TestF5_MessageThatKeepsChangingDoesNotHoldUpTheOthers(t *testing.T) {
	in := inboxfixture.New(t)
	for _, id := range []string{"before", "changing", "after"} {
		in.Accept(tenantMessage(id))
	}
	exec(t, in, `CREATE TRIGGER change AFTER DELETE ON inbox_failures WHEN OLD.message_id = 'changing'
		BEGIN UPDATE inbox_stored SET digest = digest + 1 WHERE message_id = 'changing'; END`)

	result, err := in.Store.Erase(t.Context(), inbox.Erasure{Tenant: tenant})

	require.ErrorIs(t, err, inbox.ErrErasureIncomplete)
	require.ErrorIs(t, err, inbox.ErrInFlight)
	require.Equal(t, 2, result.Canceled)
	requireErased(t, in, "before", inbox.StateCanceled)
	requireErased(t, in, "after", inbox.StateCanceled)
	require.Equal(t, []inbox.State{inbox.StateAccepted}, in.States("changing"))
}

func TestF5_LockedMessageDoesNotHoldUpTheOthers(t *testing.T) {
	in := inboxfixture.New(t)
	for _, state := range []string{"locked", "free"} {
		in.Accept(tenantMessage(state + " and pending"))
		in.Process(tenantMessage(state + " and processed"))
	}
	exec(t, in, `CREATE TRIGGER lock BEFORE UPDATE ON inbox_messages WHEN OLD.message_id LIKE 'locked%'
		BEGIN SELECT RAISE(ABORT, 'locked'); END`)

	_, err := storeWithLockTimeouts(in).Erase(t.Context(), inbox.Erasure{Tenant: tenant})

	require.ErrorIs(t, err, inbox.ErrErasureIncomplete)
	require.ErrorContains(t, err, "lock 2 of the messages")
	requireErased(t, in, "free and pending", inbox.StateCanceled)
	requireErased(t, in, "free and processed", inbox.StateHandled)
}

// Canceling a message unblocks the next one with its ordering key, which could start before it is erased too.
func TestF5_ErasureStartsWithTheLastMessage(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(tenantMessage("first"))
	buryWithOrigin(t, in, tenantMessage("second#"+digestSuffix), rowformat.Origin{Broker: true})
	in.Accept(tenantMessage("third"))
	exec(t, in, `CREATE TABLE canceled (id TEXT);
		CREATE TRIGGER note AFTER UPDATE OF state ON inbox_stored WHEN NEW.state = 'canceled'
		BEGIN INSERT INTO canceled VALUES (NEW.message_id); END`)

	erase(t, in, inbox.Erasure{Tenant: tenant})

	require.Equal(t, []string{"third", "second#" + digestSuffix, "first"}, column(t, in, `SELECT id FROM canceled ORDER BY rowid`))
}

func TestF5_ErasureReadsEveryPageOfEachTable(t *testing.T) {
	const otherRows, ownRows = 3000, 260 // more than a page of a scan, and of an erasure
	const numbers = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?1) `
	in := inboxfixture.New(t)
	exec(t, in, numbers+`INSERT INTO inbox_messages (consumer, message_id) SELECT 'billing', 'other ' || i FROM n`, otherRows)
	exec(t, in, numbers+`INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, finished_at)
		SELECT 'billing', '', 'other ' || i, x'', '{}', 'processed', 1 FROM n`, otherRows)
	exec(t, in, numbers+`INSERT INTO inbox_messages (consumer, message_id, tenant_id, digest)
		SELECT 'billing', 'own ' || i, ?2, i FROM n`, ownRows, tenant)
	in.Accept(tenantMessage("stored last"))

	erase(t, in, inbox.Erasure{Tenant: tenant})

	requireErased(t, in, "stored last", inbox.StateCanceled)
	require.Empty(t, column(t, in, `SELECT message_id FROM inbox_messages WHERE digest IS NOT NULL`))
	require.Len(t, column(t, in, `SELECT message_id FROM inbox_stored WHERE erased_at IS NOT NULL`), ownRows+1)
}

func TestF5_ErasureWakesTheMessageThatItUnblocks(t *testing.T) {
	for name, e := range map[string]inbox.Erasure{
		"by ID":     {MessageID: "head"},
		"by tenant": {Tenant: tenant},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				in := inboxfixture.New(t)
				in.Bury(tenantMessage("on the same page"))
				in.Postpone(inboxfixture.Message{ID: "head", Tenant: tenant, OrderingKey: "k"}, time.Hour)
				in.Accept(inboxfixture.Message{ID: "blocked", OrderingKey: "k"})

				subscriber, err := inboxstore.NewSubscriber(in.Store, inboxstore.SubscriberConfig{Poll: time.Hour})
				require.NoError(t, err)
				defer subscriber.Close()
				messages, err := subscriber.Subscribe(t.Context(), inboxfixture.Consumer)
				require.NoError(t, err)
				synctest.Sleep(time.Minute)

				erase(t, in, e)

				testutil.Receive(t, "the unblocked message", messages, testutil.Within(time.Second)).Ack()
			})
		})
	}
}
