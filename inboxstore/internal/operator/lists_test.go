package operator_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// groupOf returns the pattern of the only failure group whose errors contain text.
func groupOf(t *testing.T, in *inboxfixture.Inbox, text string) string {
	t.Helper()

	found, err := in.Store.FailureGroups(t.Context(), inboxstore.DeadFilter{Error: text})
	require.NoError(t, err)
	require.Len(t, found.Groups, 1)
	return found.Groups[0].Error
}

func TestE1_ListsShowExactlyTheMessagesThatMatch(t *testing.T) {
	for name, list := range map[string]struct {
		store func(*testing.T, *inboxfixture.Inbox, inboxfixture.Message, string)
		ids   func(*testing.T, *inboxfixture.Inbox, inboxstore.DeadFilter) []string
	}{
		"dead":     {store: buryWithError, ids: deadIDs},
		"retrying": {store: postponeWithError, ids: waitingIDs},
	} {
		t.Run(name, func(t *testing.T) {
			withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
				list.store(t, in, inboxfixture.Message{ID: "a", Tenant: "acme"}, "no rate for order 1 or its refund")
				time.Sleep(time.Hour)
				list.store(t, in, inboxfixture.Message{ID: "b"}, "no rate for order 17")
				list.store(t, in, inboxfixture.Message{ID: "c"}, "no rate for order 25")
				group := groupOf(t, in, "order 17")

				for _, test := range []struct {
					filter inboxstore.DeadFilter
					want   []string
				}{
					{want: []string{"a", "b", "c"}},
					{filter: inboxstore.DeadFilter{Consumer: "billing", Topic: "orders", Limit: 2}, want: []string{"a", "b"}},
					{filter: inboxstore.DeadFilter{Consumer: "shipping"}},
					{filter: inboxstore.DeadFilter{Topic: "refunds"}},
					{filter: inboxstore.DeadFilter{Tenant: "acme"}, want: []string{"a"}},
					{filter: inboxstore.DeadFilter{Error: "25"}, want: []string{"c"}},
					{filter: inboxstore.DeadFilter{Age: time.Minute}, want: []string{"a"}},
					{filter: inboxstore.DeadFilter{After: seqOf(in, "b")}, want: []string{"c"}},
					{filter: inboxstore.DeadFilter{Group: group}, want: []string{"b", "c"}},
					{filter: inboxstore.DeadFilter{Group: group, Limit: 1}, want: []string{"b"}},
					{filter: inboxstore.DeadFilter{Group: group, Error: "25"}, want: []string{"c"}},
				} {
					assert.Equal(t, test.want, list.ids(t, in, test.filter), "%+v", test.filter)
				}
			})
		})
	}
}

func TestB9_GroupIsFoundBehindAPageOfSimilarErrors(t *testing.T) {
	in := inboxfixture.New(t)
	exec(t, in, `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
		INSERT INTO inbox_stored (consumer, topic, message_id, payload, metadata, state, finished_at, last_error)
		SELECT 'billing', '', 'similar ' || i, x'', '{}', 'dead', 1, 'no rate for order 1 or its refund' FROM n`, inboxstore.MaxPage)
	buryWithError(t, in, inboxfixture.Message{ID: "m"}, "no rate for order 17")

	require.Equal(t, []string{"m"}, deadIDs(t, in, inboxstore.DeadFilter{Group: groupOf(t, in, "order 17")}))
	require.Len(t, deadIDs(t, in, inboxstore.DeadFilter{}), 100, "the default limit")
}

func TestE1_InvalidFilterIsRejected(t *testing.T) {
	store := inboxfixture.New(t).Store

	for field, filter := range map[string]inboxstore.DeadFilter{
		"Consumer":    {Consumer: "\x00"},
		"Topic":       {Topic: "\x00"},
		"Tenant":      {Tenant: "\x00"},
		"Error":       {Error: "\x00"},
		"Group":       {Group: "\x00"},
		"Age":         {Age: -time.Second},
		"Limit is -1": {Limit: -1},
		"Limit":       {Limit: inboxstore.MaxPage + 1},
	} {
		_, err := store.ListWaiting(t.Context(), filter)
		assert.ErrorContains(t, err, "DeadFilter."+field)

		_, err = store.Failing(t.Context(), filter)
		assert.ErrorContains(t, err, "DeadFilter."+field)
	}

	_, err := store.Failing(t.Context(), inboxstore.DeadFilter{Tenant: "acme"})
	assert.ErrorContains(t, err, "Tenant must be empty")

	_, err = store.FailureGroups(t.Context(), inboxstore.DeadFilter{Tenant: "acme"})
	assert.ErrorContains(t, err, "Tenant must be empty")
}

func TestB11_ReadsReturnTheWholeMessageAndListsOmitItsPayload(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		failedAt := time.Now().UTC()
		in.Accept(inboxfixture.Message{ID: "pending"})
		in.Postpone(inboxfixture.Message{ID: "m", Payload: "payment", Tenant: "acme", IdempotencyKey: "key", OrderingKey: "k"}, time.Hour)
		exec(t, in, `UPDATE inbox_stored SET content_type = 'text/plain', source = 'shop'`)
		requireContent := func(e outboxstore.Envelope) {
			t.Helper()
			got := []string{e.Message.UUID, string(e.Message.Payload), e.Topic, e.Tenant, e.IdempotencyKey, e.OrderingKey, e.ContentType, e.Source}
			require.Equal(t, []string{"m", "payment", "orders", "acme", "key", "k", "text/plain", "shop"}, got)
			require.Empty(t, e.Message.Metadata, "the library's header is hidden")
		}

		waiting, err := in.Store.ReadWaiting(t.Context(), seqOf(in, "m"))
		require.NoError(t, err)
		requireContent(waiting.Envelope)
		require.Equal(t, "failed", waiting.LastError)
		require.WithinDuration(t, failedAt, waiting.FailedAt, time.Second)
		require.WithinDuration(t, failedAt.Add(time.Hour), waiting.Envelope.DueAt, time.Second)

		allWaiting, err := in.Store.ListWaiting(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Nil(t, allWaiting[0].Envelope.Message.Payload)

		_, err = in.Store.ReadWaiting(t.Context(), seqOf(in, "pending"))
		require.ErrorIs(t, err, inboxstore.ErrNoRow)

		_, err = in.Store.GiveUp(t.Context(), waiting.Seq)
		require.NoError(t, err)

		dead, err := in.Store.ReadDead(t.Context(), seqOf(in, "m"))
		require.NoError(t, err)
		requireContent(dead.Envelope)
		require.WithinDuration(t, failedAt, dead.DiedAt, time.Second)

		allDead, err := in.Store.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		require.Nil(t, allDead[0].Envelope.Message.Payload)

		_, err = in.Store.ReadDead(t.Context(), seqOf(in, "pending"))
		require.ErrorIs(t, err, inboxstore.ErrNoRow)
	})
}

func TestE1_OnlyABlockedMessageIsSaidToWaitForItsKey(t *testing.T) {
	in := inboxfixture.New(t)

	for orderingKey, isBlocked := range map[string]bool{"k": true, rowformat.BacklogKey(inboxfixture.Topic): false} {
		in.Postpone(inboxfixture.Message{ID: orderingKey}, time.Hour)
		exec(t, in, `UPDATE inbox_stored SET ordering_key = ?1, last_error = NULL, rejections = 0 WHERE message_id = ?1`, orderingKey)

		row, err := in.Store.ReadWaiting(t.Context(), seqOf(in, orderingKey))

		require.NoError(t, err)
		require.Equal(t, isBlocked, row.LastError != "", orderingKey)
	}
}

func TestE1_FailingListsTheLatestFailureFirst(t *testing.T) {
	withInbox(t, func(t *testing.T, in *inboxfixture.Inbox) {
		for _, m := range []struct{ id, failure string }{
			{id: "a", failure: "no rate for order 17"},
			{id: "b", failure: "no rate for order 25"},
			{id: "c", failure: "no rate for order 1 or its refund"},
		} {
			postponeWithError(t, in, inboxfixture.Message{ID: m.id}, m.failure)
			time.Sleep(time.Hour)
		}
		exec(t, in, `UPDATE inbox_failures SET first_failed_at = last_failed_at + 1`) // as after a pause
		group := groupOf(t, in, "order 17")

		for _, test := range []struct {
			filter inboxstore.DeadFilter
			want   []string
		}{
			{want: []string{"c", "b", "a"}},
			{filter: inboxstore.DeadFilter{Consumer: "shipping"}},
			{filter: inboxstore.DeadFilter{Error: "17"}, want: []string{"a"}},
			{filter: inboxstore.DeadFilter{Age: 90 * time.Minute}, want: []string{"b", "a"}},
			{filter: inboxstore.DeadFilter{Group: group, Limit: 1}, want: []string{"b"}},
		} {
			found, err := in.Store.Failing(t.Context(), test.filter)
			require.NoError(t, err)

			var ids []string
			for _, f := range found {
				ids = append(ids, f.MessageID)
				assert.Equal(t, f.LastFailedAt, f.FirstFailedAt)
			}
			assert.Equal(t, test.want, ids, "%+v", test.filter)
		}
	})
}

func TestB9_FailureGroupsCountEachMessageOnce(t *testing.T) {
	in := inboxfixture.New(t)
	buryWithError(t, in, inboxfixture.Message{ID: "dead"}, "no rate for order 17")
	buryWithError(t, in, inboxfixture.Message{ID: "of another group"}, "no rate for order 1 or its refund")
	postponeWithError(t, in, inboxfixture.Message{ID: "retrying"}, "no rate for order 25")
	postponeWithError(t, in, inboxfixture.Message{ID: "crashed earlier"}, "no rate for order 30")
	exec(t, in, `UPDATE inbox_stored SET expired_leases = 1, first_expired_at = 1, last_expired_at = 1 WHERE message_id = 'crashed earlier'`)

	all, err := in.Store.FailureGroups(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, all.Groups, 2)
	require.False(t, all.MoreDead || all.MoreFailing)

	one, err := in.Store.FailureGroups(t.Context(), inboxstore.DeadFilter{Group: groupOf(t, in, "order 17")})
	require.NoError(t, err)
	require.Len(t, one.Groups, 1)
	require.Equal(t, 1, one.Groups[0].Dead)
	require.Equal(t, 2, one.Groups[0].Failing)
}

func TestB9_FailureGroupsReadFurtherWithAFilter(t *testing.T) {
	in := inboxfixture.New(t)
	exec(t, in, `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i <= ?)
		INSERT INTO inbox_failures (consumer, message_id, topic, attempts, last_error) SELECT 'billing', i, '', 1, 'failed' FROM n`,
		outboxstore.FailuresRead)

	for consumer, truncated := range map[string]bool{"": true, "billing": false} {
		found, err := in.Store.FailureGroups(t.Context(), inboxstore.DeadFilter{Consumer: consumer})

		require.NoError(t, err)
		require.Equal(t, truncated, found.MoreFailing)
		require.False(t, found.MoreDead)
	}
}
