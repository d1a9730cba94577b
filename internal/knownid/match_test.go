package knownid_test

import (
	"bytes"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
)

// anyCase is a payload type whose handler does not see the case of letters.
type anyCase struct{}

func (anyCase) DecodeToSameValue(a, b []byte) bool { return bytes.EqualFold(a, b) }

func sent(id, key, payload string, rules knownid.Rules) knownid.Later {
	msg := message.NewMessage(id, []byte(payload))
	digest := knownid.Digest(id, msg.Payload, nil)
	return knownid.Later{Key: inbox.Key{MessageID: id, IdempotencyKey: key, Digest: digest}, Message: msg, Rules: rules}
}

func stored(id, key, payload string) knownid.Earlier {
	first := sent(id, key, payload, knownid.Rules{})
	return knownid.Earlier{Key: first.Key, Message: first.Message}
}

func TestCompareByValue(t *testing.T) {
	typed := knownid.Rules{Type: anyCase{}}
	resent := sent("17", "", "PAID", typed)

	t.Run("an equal value is a duplicate", func(t *testing.T) {
		require.Equal(t, knownid.Duplicate, knownid.Compare(stored("17", "", "paid"), resent).Verdict)
	})
	t.Run("another value is a conflict", func(t *testing.T) {
		require.Equal(t, knownid.Conflict, knownid.Compare(stored("17", "", "placed"), resent).Verdict)
	})
	t.Run("it needs a type", func(t *testing.T) {
		require.Equal(t, knownid.Conflict, knownid.Compare(stored("17", "", "paid"), sent("17", "", "PAID", knownid.Rules{})).Verdict)
	})
	t.Run("it needs the stored payload", func(t *testing.T) {
		purged := stored("17", "", "paid")
		purged.Message = nil
		require.Equal(t, knownid.Conflict, knownid.Compare(purged, resent).Verdict)
	})
	t.Run("an edited payload does not count", func(t *testing.T) {
		edited := stored("17", "", "placed")
		edited.Message.Payload = []byte("paid")
		require.Equal(t, knownid.Conflict, knownid.Compare(edited, resent).Verdict)
	})
	t.Run("another name is a conflict", func(t *testing.T) {
		renamed := sent("17", "", "PAID", typed)
		renamed.Message.Metadata.Set(knownid.NameEntry, "Refunded")
		require.Equal(t, knownid.Conflict, knownid.Compare(stored("17", "", "paid"), renamed).Verdict)
	})
}

func TestCompareWithASharedKey(t *testing.T) {
	shared := knownid.Rules{SharedKey: true}
	earlier := stored("1", "payout", "shop a")

	t.Run("equal content is a duplicate under any ID", func(t *testing.T) {
		require.Equal(t, knownid.Duplicate, knownid.Compare(earlier, sent("2", "payout", "shop a", shared)).Verdict)
	})
	t.Run("other content fails the call", func(t *testing.T) {
		match := knownid.Compare(earlier, sent("2", "payout", "shop b", shared))
		require.True(t, match.FailsCall())
		require.Contains(t, match.Explain(), "Options.Tenant")
	})
	t.Run("other content does not replace a dead letter", func(t *testing.T) {
		dead := earlier
		dead.Dead = true
		require.Equal(t, knownid.BesideDead, knownid.Compare(dead, sent("1", "payout", "shop b", shared)).Verdict)
	})
	t.Run("a repeat in the same call has its own result", func(t *testing.T) {
		first := knownid.Compare(earlier, sent("2", "payout", "shop a", shared))
		require.True(t, first.Repeat(sent("3", "payout", "shop b", shared)).FailsCall())
	})
}

func TestCanceledMessageConflictsWithEveryCall(t *testing.T) {
	pending := stored("17", "", "paid")
	canceled := pending
	canceled.Canceled = true

	require.True(t, knownid.Compare(canceled, sent("17", "", "paid", knownid.Rules{})).FailsCall())
	require.False(t, knownid.Compare(canceled, sent("18", "", "paid", knownid.Rules{})).FailsCall())
	require.False(t, knownid.Compare(pending, sent("17", "", "paid", knownid.Rules{})).FailsCall())
}
