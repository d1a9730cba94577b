package dedup_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/rowclaim"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
)

func TestA1_RowsOfAFormerNameCountUpToTheRename(t *testing.T) {
	f := newFixture(t)
	accepted := inboxfixture.Message{ID: "accepted"}
	f.Process(payment)
	f.Accept(accepted)
	require.True(t, f.Rename("old"))
	f.Exec(`INSERT INTO inbox_messages (consumer, message_id, recorded_at) VALUES ('old', 'later', ?)`, time.Now().Add(time.Hour).UnixMicro())

	claimed := accepted.Key()
	claimed.Claim = new(rowclaim.Claim)

	for name, test := range map[string]struct {
		key  inbox.Key
		want delivery.First
	}{
		"processed":                   {key: resent.Key(), want: delivery.First{MessageID: "a"}},
		"accepted":                    {key: accepted.Key(), want: delivery.First{MessageID: "accepted", Accepted: true}},
		"accepted under both names":   {key: claimed},
		"processed after that rename": {key: inboxfixture.Message{ID: "later"}.Key()},
	} {
		t.Run(name, func(t *testing.T) {
			firsts := new(delivery.Firsts)
			seen, err := f.Protocol.SeenFormerly(t.Context(), test.key, "old", firsts)

			require.NoError(t, err)
			require.Equal(t, test.want.MessageID != "", seen)
			require.Equal(t, test.want, firsts.Of(test.key))
		})
	}
}

func TestB1_AcceptSkipsWhatTheFormerNameHasProcessed(t *testing.T) {
	f := newFixture(t)
	f.Process(order)
	f.Rename("old")

	f.Accept(order)

	require.Empty(t, f.Stored())
}

func TestB14_HookOfTheFormerNameDoesNotRunAgain(t *testing.T) {
	f := newFixture(t)
	f.Compensate(order)

	require.False(t, f.Rename("old"), "a dead message has no inbox row")
	require.False(t, f.Compensate(order))
}

func TestHasTenantKeysReadsTheRowsOfHooksAndOfTheFormerName(t *testing.T) {
	for name, test := range map[string]struct {
		setup func(fixture)
		want  bool
	}{
		"key without a tenant": {setup: func(f fixture) { f.Process(inboxfixture.Message{ID: "a", IdempotencyKey: "k"}) }},
		"inbox row":            {setup: func(f fixture) { f.Process(payment) }, want: true},
		"hook record":          {setup: func(f fixture) { f.Compensate(payment) }, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			test.setup(f)

			before, err := f.Protocol.HasTenantKeys(t.Context(), consumer)
			require.NoError(t, err)
			f.Rename("old")
			after, err := f.Protocol.HasTenantKeys(t.Context(), consumer)
			require.NoError(t, err)

			require.Equal(t, test.want, before)
			require.Equal(t, test.want, after)
		})
	}
}
