package operator_test

import (
	"slices"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/inboxstore/internal/testutil/inboxfixture"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

func TestB10_EditReplaysTheChangedMessageAndSavesTheOriginal(t *testing.T) {
	in := inboxfixture.New(t)
	m := inboxfixture.Message{ID: "m", Payload: "original", IdempotencyKey: "key"}
	dead, details := m.Dead()
	dead.Metadata = map[string]string{"binary": "\xff", "currency": "EUR"}
	details.KeyFromMessage = true
	require.NoError(t, in.Protocol.Inbox.Bury(t.Context(), dead, details))
	exec(t, in, `UPDATE inbox_stored SET digest = NULL`) // as in an earlier release
	edit := inbox.Edit{Payload: []byte("corrected"), Metadata: map[string]string{"binary": "\xff", "currency": "USD"}, By: "ann"}

	changed, err := in.Store.EditDead(t.Context(), seqOf(in, "m"), edit)

	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)
	require.ElementsMatch(t, []inbox.State{inbox.StateAccepted, inbox.StateEdited}, in.States("m"))

	t.Run("the message has the changes", func(t *testing.T) {
		replayed, err := in.Store.ReadWaiting(t.Context(), seqOf(in, "m"))

		require.NoError(t, err)
		require.Equal(t, "corrected", string(replayed.Envelope.Message.Payload))
		require.Equal(t, message.Metadata(edit.Metadata), replayed.Envelope.Message.Metadata)
	})

	t.Run("its header records the edit, and no longer vouches for the key", func(t *testing.T) {
		var metadata string
		require.NoError(t, in.DB.QueryRow(`SELECT metadata FROM inbox_stored WHERE seq = ?`, seqOf(in, "m")).Scan(&metadata))

		_, origin := rowformat.Parse(inboxfixture.Consumer, "m", nil, metadata)
		require.Equal(t, rowformat.Origin{Broker: true, Edited: true}, origin)
	})

	t.Run("it has the digest of the original", func(t *testing.T) {
		var digest int64
		require.NoError(t, in.DB.QueryRow(`SELECT digest FROM inbox_stored WHERE seq = ?`, seqOf(in, "m")).Scan(&digest))

		require.Equal(t, knownid.Digest("m", dead.Payload, dead.Metadata), digest)
	})

	t.Run("the original can be read", func(t *testing.T) {
		found := in.Find("m")

		original, err := in.Store.ReadEdited(t.Context(), found[slices.IndexFunc(found, isOriginal)].Seq)

		require.NoError(t, err)
		require.Equal(t, "original", string(original.Envelope.Message.Payload))
		require.Equal(t, message.Metadata(dead.Metadata), original.Envelope.Message.Metadata)
		require.Equal(t, []string{"billing", "ann", "failed"}, []string{original.Consumer, original.By, original.LastError})
	})

	t.Run("no other row is an original", func(t *testing.T) {
		_, err := in.Store.ReadEdited(t.Context(), seqOf(in, "m"))

		require.ErrorIs(t, err, inboxstore.ErrNoRow)
	})
}

func TestB10_EditOfTheMetadataKeepsThePayload(t *testing.T) {
	in := inboxfixture.New(t)
	in.Bury(inboxfixture.Message{ID: "m", Payload: "original"})

	_, err := in.Store.EditDead(t.Context(), seqOf(in, "m"), inbox.Edit{Metadata: map[string]string{"currency": "USD"}, By: "ann"})
	require.NoError(t, err)

	replayed, err := in.Store.ReadWaiting(t.Context(), seqOf(in, "m"))
	require.NoError(t, err)
	require.Equal(t, "original", string(replayed.Envelope.Message.Payload))
}

func TestB10_EditChangesNothingIfTheMessageCannotBeReplayed(t *testing.T) {
	in := inboxfixture.New(t)
	in.Accept(inboxfixture.Message{ID: "pending", Payload: "original"})
	in.Bury(inboxfixture.Message{ID: "processed since", Payload: "original"})
	processedSeq := seqOf(in, "processed since")
	in.Process(inboxfixture.Message{ID: "processed since", Payload: "original"})
	in.Bury(inboxfixture.Message{ID: "locked", Payload: "original"})

	duplicate := inboxfixture.Message{ID: "duplicate", Payload: "original", IdempotencyKey: "key"}
	dead, _ := duplicate.Dead()
	require.NoError(t, in.Protocol.Bury(t.Context(), dead))
	in.Process(inboxfixture.Message{ID: "holder", IdempotencyKey: "key"})

	store := storeWithLockedRow(t, in, "locked")
	for _, seq := range []int64{seqOf(in, "pending"), processedSeq, seqOf(in, "locked"), seqOf(in, "duplicate")} {
		changed, err := store.EditDead(t.Context(), seq, inbox.Edit{Payload: []byte("corrected"), By: "ann"})

		require.NoError(t, err, "row %d", seq)
		require.Equal(t, inboxstore.Changed{Asked: 1}, changed, "row %d", seq)
	}

	var payloads string
	require.NoError(t, in.DB.QueryRow(`SELECT group_concat(payload) FROM inbox_stored`).Scan(&payloads))
	require.Equal(t, "original,original,original,original", payloads)
}

func TestB10_InvalidEditIsRejected(t *testing.T) {
	in := inboxfixture.New(t)
	dead, details := inboxfixture.Message{ID: "m"}.Dead()
	dead.Metadata = map[string]string{"binary": "\xff"}
	require.NoError(t, in.Protocol.Inbox.Bury(t.Context(), dead, details))

	for name, edit := range map[string]inbox.Edit{
		"no change":           {By: "ann"},
		"changed binary data": {Metadata: map[string]string{"binary": "\xfe"}, By: "ann"},
	} {
		_, err := in.Store.EditDead(t.Context(), seqOf(in, "m"), edit)

		require.Error(t, err, name)
		require.Equal(t, []inbox.State{inbox.StateDead}, in.States("m"))
	}
}
