package erase_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/identity"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/erasure"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
)

// This file tests the rows that hold a message's data under another ID or consumer.

// digestSuffix has the form of the digest in an "ID#DIGEST" row.
const digestSuffix = "0123456789ABCDEFGHIJKLMNOP"

var hookConsumer = rowformat.DeadHookConsumer(inboxfixture.Consumer)

// buryReused stores m as a conflict with another message of its ID, and returns the ID of the "reused-" row.
func buryReused(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) string {
	t.Helper()

	dead, details := m.Dead()
	dead.MessageID = identity.ReusedID(m.Key())
	require.NoError(t, in.Protocol.Inbox.Bury(t.Context(), dead, details))
	return dead.MessageID
}

// buryCopy stores m in an "ID#DIGEST" row, and returns the row's ID.
func buryCopy(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) string {
	t.Helper()

	dead, details := m.Dead()
	dead.MessageID = m.ID + "#" + digestSuffix
	details.GeneratedID = true
	details.DeliveredID = m.ID
	require.NoError(t, in.Protocol.Inbox.Bury(t.Context(), dead, details))
	return dead.MessageID
}

// rowsWithID lists the consumers that have an inbox row or a stored row with an ID.
func rowsWithID(t *testing.T, in *inboxfixture.Inbox, id string) []string {
	return column(t, in, `SELECT consumer FROM inbox_messages WHERE message_id = ?1
		UNION ALL SELECT consumer FROM inbox_stored WHERE message_id = ?1`, id)
}

// forEachSelection runs test with an empty inbox for each way to select the tenant's message "m".
func forEachSelection(t *testing.T, test func(t *testing.T, in *inboxfixture.Inbox, e inbox.Erasure)) {
	t.Run("by ID", func(t *testing.T) { test(t, inboxfixture.New(t), inbox.Erasure{MessageID: "m"}) })
	t.Run("by tenant", func(t *testing.T) { test(t, inboxfixture.New(t), inbox.Erasure{Tenant: tenant}) })
}

// A derived ID contains a hash of the payload, from which a reader could confirm a guess.
func TestF5_ErasureDeletesTheRowsWithDerivedIDs(t *testing.T) {
	forEachSelection(t, func(t *testing.T, in *inboxfixture.Inbox, e inbox.Erasure) {
		in.Accept(tenantMessage("m"))
		reusedID := buryReused(t, in, inboxfixture.Message{ID: "m", Payload: "second", Tenant: tenant})
		copyID := buryCopy(t, in, inboxfixture.Message{ID: "m", Payload: "third", Tenant: tenant})

		// Only the inbox row of a replayed message outlasts the purge of its stored row.
		replayed := inboxfixture.Message{ID: "m", Payload: "fourth", Tenant: tenant}
		replayed.ID = identity.ReusedID(replayed.Key())
		in.Process(replayed)

		result := erase(t, in, e)

		require.Equal(t, 3, result.Messages)
		requireErased(t, in, "m", inbox.StateCanceled)
		for _, id := range []string{reusedID, copyID, replayed.ID} {
			require.Empty(t, rowsWithID(t, in, id), id)
			require.Empty(t, dataOf(t, in, id), id)
		}
	})
}

func TestF5_DerivedRowStaysWhileItIsNeeded(t *testing.T) {
	t.Run("its original ID is not erased", func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Process(inboxfixture.Message{ID: "m", Payload: "of the other tenant", Tenant: "other"})
		reusedID := buryReused(t, in, tenantMessage("m"))
		in.Accept(inboxfixture.Message{ID: "stored", Payload: "of the other tenant", Tenant: "other"})
		reusedOfStored := buryReused(t, in, tenantMessage("stored"))

		erase(t, in, inbox.Erasure{Tenant: tenant})

		requireErased(t, in, reusedID, inbox.StateCanceled)
		requireErased(t, in, reusedOfStored, inbox.StateCanceled)
	})

	t.Run("it reserves an idempotency key", func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Process(tenantMessage("m"))
		replayed := inboxfixture.Message{ID: "m", Payload: "second", Tenant: tenant, IdempotencyKey: "key"}
		replayed.ID = identity.ReusedID(replayed.Key())
		in.Process(replayed)

		erase(t, in, inbox.Erasure{MessageID: "m"})

		requireErased(t, in, replayed.ID, inbox.StateHandled)
	})

	t.Run("its handler is running", func(t *testing.T) {
		in := inboxfixture.New(t)
		in.Process(tenantMessage("m"))
		copyID := buryCopy(t, in, inboxfixture.Message{ID: "m", Payload: "second", Tenant: tenant})
		exec(t, in, `UPDATE inbox_stored SET state = 'leased', finished_at = NULL, lease_owner = 'host', lease_token = 't', lease_until = 1`)

		erase(t, in, inbox.Erasure{MessageID: "m"})

		requireErased(t, in, copyID, inbox.StateCanceled)
	})
}

// Without the digest under its delivered ID, the spared message would be skipped as a duplicate.
func TestF5_FinishedOnlyKeepsTheDigestsThatASparedRowNeeds(t *testing.T) {
	forEachSelection(t, func(t *testing.T, in *inboxfixture.Inbox, e inbox.Erasure) {
		in.Process(tenantMessage("m"))
		processAs(t, in, hookConsumer, tenantMessage("m"))
		buryCopy(t, in, inboxfixture.Message{ID: "m", Payload: "second", Tenant: tenant})
		before := dataOf(t, in, "m")

		e.FinishedOnly = true
		result := erase(t, in, e)

		require.Equal(t, 1, result.Spared)
		require.Equal(t, before, dataOf(t, in, "m"))
	})
}

func TestF5_FinishedOnlyKeepsTheHookRecordOfADeadMessage(t *testing.T) {
	forEachSelection(t, func(t *testing.T, in *inboxfixture.Inbox, e inbox.Erasure) {
		in.Bury(tenantMessage("m"))
		processAs(t, in, hookConsumer, tenantMessage("m"))

		e.FinishedOnly = true
		erase(t, in, e)

		require.Contains(t, dataOf(t, in, "m"), "digest in "+hookConsumer)
	})
}

func TestF5_ErasureOfAConsumerCoversItsHookAndItsFormerName(t *testing.T) {
	forEachSelection(t, func(t *testing.T, in *inboxfixture.Inbox, e inbox.Erasure) {
		const renamed = "shop/" + inboxfixture.Consumer
		for _, consumer := range []string{inboxfixture.Consumer, hookConsumer, rowformat.DeadHookConsumer(renamed), "shipping"} {
			processAs(t, in, consumer, tenantMessage("m"))
		}
		exec(t, in, `UPDATE inbox_messages SET recorded_at = recorded_at - 1000000`)
		require.NoError(t, inboxtest.RecordSwitch(t.Context(), in.DB.Work, renamed))

		e.Consumer = renamed
		erase(t, in, e)

		require.Equal(t, []string{"digest in shipping"}, dataOf(t, in, "m"))
		require.True(t, in.Find("m")[0].Erased, "the row under the former name must record the erasure")
	})
}

func TestF5_ErasureCoversTheCopiesWithoutATenant(t *testing.T) {
	for name, e := range map[string]inbox.Erasure{
		"by tenant":        {Tenant: tenant},
		"by tenant and ID": {Tenant: tenant, MessageID: "m"},
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			in.Process(tenantMessage("m"))
			processAs(t, in, "intake", inboxfixture.Message{ID: "m", Payload: "private"})
			processAs(t, in, hookConsumer, inboxfixture.Message{ID: "m", Payload: "private"})
			processAs(t, in, "other payload", inboxfixture.Message{ID: "m", Payload: "unrelated"})
			processAs(t, in, "other tenant", inboxfixture.Message{ID: "m", Payload: "private", Tenant: "other"})

			erase(t, in, e)

			require.Equal(t, []string{"digest in other payload", "digest in other tenant"}, dataOf(t, in, "m"))
		})
	}
}

// Without that digest, the other consumer would skip its stored message as a duplicate.
func TestF5_CopyKeepsTheDigestThatAnotherPayloadNeeds(t *testing.T) {
	for _, e := range []inbox.Erasure{{Tenant: tenant}, {Tenant: tenant, MessageID: "m"}} {
		in := inboxfixture.New(t)
		in.Process(inboxfixture.Message{ID: "m", Payload: "private"})
		buryCopy(t, in, inboxfixture.Message{ID: "m", Payload: "unrelated"})
		processAs(t, in, "shipping", tenantMessage("m"))

		erase(t, in, e)

		require.Equal(t, []string{"digest in billing"}, dataOf(t, in, "m"), "%+v", e)
	}
}

func TestF5_MarkersAreNotErasedAsMessages(t *testing.T) {
	in := inboxfixture.New(t)

	for _, id := range []string{rowformat.RenameMarker, rowformat.SplitMarker} {
		exec(t, in, `INSERT INTO inbox_messages (state, consumer, message_id) VALUES ('a', 'billing', ?)`, id)

		require.Zero(t, erase(t, in, inbox.Erasure{MessageID: id}))
	}
}

func TestF5_ErasureCoversTheIntakeRowOfAMessage(t *testing.T) {
	for name, test := range map[string]struct {
		retained bool
		remains  []string
	}{
		"the intake has retained its row":        {retained: true},
		"the ID is free for another message now": {remains: []string{"digest in intake"}},
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			intake := &rowformat.Intake{Consumer: "intake", MessageID: "received", Retained: test.retained}
			buryWithOrigin(t, in, tenantMessage("m"), rowformat.Origin{Intake: intake})
			processAs(t, in, "intake", inboxfixture.Message{ID: "received"})
			processAs(t, in, rowformat.DeadHookConsumer("intake"), inboxfixture.Message{ID: "received"})

			erase(t, in, inbox.Erasure{MessageID: "m"})

			require.Equal(t, test.remains, dataOf(t, in, "received"))
		})
	}
}

func TestF5_ErasureOfACopyDeletesItsAttemptsUnderTheDeliveredID(t *testing.T) {
	in := inboxfixture.New(t)
	failAtBroker(t, in, tenantMessage("m"))
	copyID := buryCopy(t, in, tenantMessage("m"))
	exec(t, in, `INSERT INTO inbox_schema_attempts SELECT box, name, message_id, 1, 1, 'other', 'failed'
		FROM inbox_schema_attempts WHERE message_id = 'm' LIMIT 1`)
	tenantsOfAttempts := func() []string {
		return column(t, in, `SELECT DISTINCT tenant_id FROM inbox_schema_attempts WHERE message_id = 'm' ORDER BY 1`)
	}

	planned := erase(t, in, inbox.Erasure{MessageID: copyID, DryRun: true})
	erase(t, in, inbox.Erasure{MessageID: copyID, FinishedOnly: true})
	erase(t, in, inbox.Erasure{MessageID: copyID, Consumer: "shipping"})
	erase(t, in, inbox.Erasure{MessageID: copyID, Tenant: "other"})
	require.Equal(t, []string{tenant, "other"}, tenantsOfAttempts())

	result := erase(t, in, inbox.Erasure{MessageID: copyID})

	require.Equal(t, []string{"other"}, tenantsOfAttempts())
	require.Equal(t, 2, result.Errors)
	require.Equal(t, planned, result)
}

func TestF5_ErasureCoversOnlyProvenCopiesOfOutboxMessages(t *testing.T) {
	const uuid = "6f1e0c1a-7b1d-4c5e-9a3f-2d8b5e4c7a10"
	bury := func(_ *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) { in.Bury(m) }
	process := func(_ *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) { in.Process(m) }
	failAndProcess := func(t *testing.T, in *inboxfixture.Inbox, m inboxfixture.Message) {
		failAtBroker(t, in, m)
		in.Process(m)
	}

	for name, test := range map[string]struct {
		message                                  inboxfixture.Message
		reach                                    func(*testing.T, *inboxfixture.Inbox, inboxfixture.Message)
		idIsShared, sourceIsErased, finishedOnly bool

		erased, unverified, retained bool
	}{
		"the same payload":           {message: inboxfixture.Message{ID: "1", Payload: "sent"}, reach: bury, erased: true},
		"another payload":            {message: inboxfixture.Message{ID: "1", Payload: "other"}, reach: bury, unverified: true},
		"another tenant":             {message: inboxfixture.Message{ID: "1", Payload: "sent", Tenant: "other"}, reach: bury, unverified: true},
		"another tenant and payload": {message: inboxfixture.Message{ID: "1", Payload: "other", Tenant: "other"}, reach: bury},
		"another tenant and an erased source": {
			message: inboxfixture.Message{ID: "1", Tenant: "other"}, reach: bury, sourceIsErased: true, unverified: true,
		},
		"another tenant and an erased source with a shared ID": {
			message: inboxfixture.Message{ID: "1", Tenant: "other"}, reach: bury, sourceIsErased: true, idIsShared: true,
		},
		"spared":                     {message: inboxfixture.Message{ID: "1", Payload: "sent"}, reach: bury, finishedOnly: true, retained: true},
		"processed with a UUID":      {message: inboxfixture.Message{ID: uuid}, reach: process, erased: true},
		"processed with a shared ID": {message: inboxfixture.Message{ID: uuid}, reach: process, idIsShared: true},
		"processed with a number":    {message: inboxfixture.Message{ID: "1"}, reach: process},
		"only errors":                {message: inboxfixture.Message{ID: uuid}, reach: failAndProcess, erased: true},
		"only errors of a shared ID": {message: inboxfixture.Message{ID: uuid}, reach: failAndProcess, idIsShared: true, unverified: true},
	} {
		t.Run(name, func(t *testing.T) {
			in := inboxfixture.New(t)
			id := test.message.ID
			test.reach(t, in, test.message)
			source := erasure.NewSource(id, func(context.Context) (bool, error) { return test.idIsShared, nil })
			source.Erased = test.sourceIsErased
			source.Add(inboxfixture.Topic, []byte("sent"))

			e := inbox.Erasure{Tenant: tenant, FinishedOnly: test.finishedOnly}
			_, unverified, err := in.Protocol.Eraser().Erase(t.Context(), e, erasure.Sources{id: source})

			require.NoError(t, err)
			assert.Equal(t, test.erased, len(dataOf(t, in, id)) == 0, "the data is gone")
			assert.Equal(t, test.erased, in.Find(id)[0].Erased, "marked as erased")
			assert.Equal(t, test.unverified, len(unverified) == 1, "unverified")
			assert.Equal(t, test.retained, source.IsRetained(), "the source is retained")
		})
	}
}
