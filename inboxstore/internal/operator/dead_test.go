package operator_test

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// deadOutcomes has the outcome of each dead message of storeWithOutcomes, by ID.
var deadOutcomes = map[string]inboxtest.Outcome{
	"failed":      {},
	"compensated": {Compensated: true},
	"succeeded":   {Succeeded: true},
	"both":        {Compensated: true, Succeeded: true},
}

// storeWithOutcomes returns a store in which the consumer billing has the dead messages of deadOutcomes.
func storeWithOutcomes(t *testing.T) *inboxstore.Store {
	db := testdb.New(t).DB
	store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))

	for id, outcome := range deadOutcomes {
		require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: id, Error: "no rate"}))
		outcome.Record(t, db, "billing", id)
	}

	return store
}

func TestB7_DeadMessagesReportTheirOutcome(t *testing.T) {
	store := storeWithOutcomes(t)

	rows, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, rows, len(deadOutcomes))

	for _, row := range rows {
		id := row.Envelope.Message.UUID
		t.Run(id, func(t *testing.T) {
			want := deadOutcomes[id]
			assert.Equal(t, want, inboxtest.Outcome{Compensated: row.Compensated, Succeeded: row.Succeeded}, "ListDead")

			read, err := store.ReadDead(t.Context(), row.Seq)
			require.NoError(t, err)
			assert.Equal(t, want, inboxtest.Outcome{Compensated: read.Compensated, Succeeded: read.Succeeded}, "ReadDead")

			found, err := store.Find(t.Context(), inbox.Lookup{MessageID: id})
			require.NoError(t, err)
			require.Len(t, found, 1)
			assert.Equal(t, want, inboxtest.Outcome{Compensated: found[0].Compensated, Succeeded: found[0].Succeeded}, "Find")
		})
	}
}

func TestB7_OutcomeBelongsToOneConsumer(t *testing.T) {
	store := storeWithOutcomes(t)
	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{Consumer: "mail", MessageID: "both", Error: "no server"}))

	found, err := store.Find(t.Context(), inbox.Lookup{MessageID: "both"})
	require.NoError(t, err)
	require.Len(t, found, 2)
	for _, f := range found {
		assert.Equal(t, f.Consumer == "billing", f.Compensated, f.Consumer)
		assert.Equal(t, f.Consumer == "billing", f.Succeeded, f.Consumer)
	}

	changed, err := store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	assert.Equal(t, inboxstore.Changed{Asked: 2, Changed: 2, Skipped: 3}, changed)
}

func TestB7_BulkReplaySkipsOutcomesThatAreNotIncluded(t *testing.T) {
	tests := map[string]struct {
		filter    inboxstore.DeadFilter
		stillDead []string
	}{
		"default":     {stillDead: []string{"compensated", "succeeded", "both"}},
		"compensated": {filter: inboxstore.DeadFilter{IncludeCompensated: true}, stillDead: []string{"succeeded", "both"}},
		"succeeded":   {filter: inboxstore.DeadFilter{IncludeSucceeded: true}, stillDead: []string{"compensated", "both"}},
		"both":        {filter: inboxstore.DeadFilter{IncludeCompensated: true, IncludeSucceeded: true}},
	}

	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			store := storeWithOutcomes(t)

			// With pages of one message, a skipped row must neither end the loop nor be counted twice.
			filter := test.filter
			filter.Limit = 1
			var replayed, skipped int
			for {
				changed, err := store.ReplayAllDead(t.Context(), filter)
				require.NoError(t, err)
				replayed += changed.Changed
				skipped += changed.Skipped
				if changed.Asked < filter.Limit {
					break
				}
			}

			assert.Equal(t, len(deadOutcomes)-len(test.stillDead), replayed)
			assert.Equal(t, len(test.stillDead), skipped)

			rows, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
			require.NoError(t, err)
			var dead []string
			for _, row := range rows {
				dead = append(dead, row.Envelope.Message.UUID)
			}
			assert.ElementsMatch(t, test.stillDead, dead)
		})
	}
}

// requireOutcome checks what ListDead and Find report for the only dead message of store.
func requireOutcome(t *testing.T, store *inboxstore.Store, want inboxtest.Outcome) {
	t.Helper()

	rows, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, rows, 1)
	require.Equal(t, want, inboxtest.Outcome{Compensated: rows[0].Compensated, Succeeded: rows[0].Succeeded}, "ListDead")

	found, err := store.Find(t.Context(), inbox.Lookup{MessageID: rows[0].Envelope.Message.UUID})
	require.NoError(t, err)
	dead := found[len(found)-1]
	require.Equal(t, inbox.StateDead, dead.State)
	require.Equal(t, want, inboxtest.Outcome{Compensated: dead.Compensated, Succeeded: dead.Succeeded}, "Find")
}

func TestB7_RowWithADigestHasTheOutcomeOfItsMessage(t *testing.T) {
	const rowID = "m#0123456789ABCDEFGHIJKLMNOP"

	for name, generated := range map[string]bool{"generated ID": true, "producer's ID": false} {
		t.Run(name, func(t *testing.T) {
			db := testdb.New(t).DB
			store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))

			details := inboxtest.BrokerDetails()
			details.GeneratedID = generated
			require.NoError(t, storeapi.InboxOf(store).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: rowID, Error: "no rate"}, details))
			inboxtest.Outcome{Succeeded: true}.Record(t, db, "billing", "m")

			requireOutcome(t, store, inboxtest.Outcome{Succeeded: generated})
		})
	}
}

func TestB7_DisplacedMessageLacksTheOutcomeOfTheOtherMessage(t *testing.T) {
	db := testdb.New(t).DB
	store := inboxstore.New(uow.New(uow.SQL(db), dialect.SQLite))
	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{Consumer: "billing", MessageID: "m", Error: "no rate"}))

	// A different message with the ID has stored its success, and was then processed.
	inboxtest.Outcome{Succeeded: true}.Record(t, db, "billing", "m")
	_, err := db.Exec(`INSERT INTO inbox_messages (consumer, message_id, digest) VALUES ('billing', 'm', 1)`)
	require.NoError(t, err)

	requireOutcome(t, store, inboxtest.Outcome{})
}
