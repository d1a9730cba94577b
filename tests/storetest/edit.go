package storetest

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

func editedMessageGoesAgain(t *testing.T, store FindingInbox) {
	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{
		Consumer:  consumer,
		MessageID: "m",
		Topic:     "orders",
		Payload:   []byte("{rate}"),
		Metadata:  map[string]string{"k": "v"},
		Error:     "no rate",
		Attempts:  3,
	}))
	dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
	require.NoError(t, err)
	require.Len(t, dead, 1)

	messages, _ := subscribe(t, store, fastPolling())
	changed, err := store.EditDead(t.Context(), dead[0].Seq, inbox.Edit{Payload: []byte(`{"rate":1}`), By: "ann"})
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)

	msg := awaitDelivery(t, messages)
	require.Equal(t, "m", msg.UUID)
	require.Equal(t, `{"rate":1}`, string(msg.Payload))
	require.Equal(t, "v", msg.Metadata["k"])

	msg.Ack()
	awaitFindings(t, "the edited message to be processed", store, "m", func(found []inbox.Finding) bool {
		return found[0].State == inbox.StateHandled
	})

	requireFound(t, store, inbox.Lookup{MessageID: "m"},
		"processed by consumer billing at T; a redelivery is skipped",
		"edited for consumer billing by ann at T; the original is #N")

	found, err := store.Find(t.Context(), inbox.Lookup{MessageID: "m"})
	require.NoError(t, err)
	originalSeq := found[1].Seq

	t.Run("the original can be read", func(t *testing.T) {
		row, err := store.ReadEdited(t.Context(), originalSeq)
		require.NoError(t, err)

		require.Equal(t, "billing", row.Consumer)
		require.Equal(t, "{rate}", string(row.Envelope.Message.Payload))
		require.Equal(t, "v", row.Envelope.Message.Metadata["k"])
		require.Equal(t, "no rate", row.LastError)
		require.Equal(t, "ann", row.By)
	})

	t.Run("the original outlasts the processed message", func(t *testing.T) {
		n, err := store.Purge(t.Context(), inboxstore.Retention{Stored: time.Microsecond}, purgeLimit)
		require.NoError(t, err)
		require.LessOrEqual(t, n, int64(1), "only the processed message may be purged")

		_, err = store.ReadEdited(t.Context(), originalSeq)
		require.NoError(t, err)
	})

	t.Run("an unknown row is neither read nor edited", func(t *testing.T) {
		_, err := store.ReadEdited(t.Context(), unknownSeq)
		require.ErrorIs(t, err, inboxstore.ErrNoRow)

		changed, err := store.EditDead(t.Context(), unknownSeq, inbox.Edit{Payload: []byte("x"), By: "ann"})
		require.NoError(t, err)
		require.Equal(t, inboxstore.Changed{Asked: 1}, changed)
	})

	t.Run("an invalid edit is rejected", func(t *testing.T) {
		const anySeq = 1
		for name, edit := range map[string]inbox.Edit{
			"no change":                {By: "ann"},
			"no editor":                {Payload: []byte{}},
			"line break in the editor": {Payload: []byte{}, By: "a\nb"},
			"NUL in the metadata":      {Metadata: map[string]string{"k": "\x00"}, By: "ann"},
		} {
			_, err := store.EditDead(t.Context(), anySeq, edit)
			require.ErrorContains(t, err, "inbox: ", name)
		}
	})
}

func messageIsEditedTwice(t *testing.T, store FindingInbox) {
	for _, text := range []string{"first", "second"} {
		require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{
			Consumer:  "auditing",
			MessageID: "m",
			Payload:   []byte(text),
			Error:     "no rate",
			Attempts:  1,
		}))
		rows, err := store.ListDead(t.Context(), inboxstore.DeadFilter{})
		require.NoError(t, err)

		changed, err := store.EditDead(t.Context(), rows[0].Seq, inbox.Edit{
			Metadata: map[string]string{"by": "hand"},
			By:       "ann",
		})
		require.NoError(t, err)
		require.Equal(t, 1, changed.Changed)

		changed, err = store.EditDead(t.Context(), rows[0].Seq, inbox.Edit{Payload: []byte{}, By: "bob"})
		require.NoError(t, err)
		require.Zero(t, changed.Changed, "the message is no longer dead")

		if text == "first" { // process and purge the message, so that it can become dead again
			s, err := inboxstore.NewSubscriber(store, fastPolling())
			require.NoError(t, err)
			messages, err := s.Subscribe(t.Context(), "auditing")
			require.NoError(t, err)

			msg := awaitDelivery(t, messages)
			require.Equal(t, "first", string(msg.Payload))
			require.Equal(t, "hand", msg.Metadata["by"])

			msg.Ack()
			require.NoError(t, s.Close())

			testutil.EventuallyNoError(t, "the purge of all rows but the original", func() error {
				_, err := store.Purge(t.Context(), inboxstore.Retention{
					Processed: time.Microsecond,
					Stored:    time.Microsecond,
				}, purgeLimit)
				require.NoError(t, err)

				return checkFindings(t, store, "m", func(found []inbox.Finding) bool { return len(found) == 1 })
			}, patiently)
		}
	}

	found, err := store.Find(t.Context(), inbox.Lookup{MessageID: "m"})
	require.NoError(t, err)

	var originals []string
	for _, f := range found {
		if f.State == inbox.StateEdited {
			row, err := store.ReadEdited(t.Context(), f.Seq)
			require.NoError(t, err)
			originals = append(originals, string(row.Envelope.Message.Payload))
		}
	}

	require.ElementsMatch(t, []string{"first", "second"}, originals)
}

// consumerLister is a store that can list the consumers that have stored messages.
type consumerLister interface {
	StoredConsumers(ctx context.Context) ([]string, error)
}

// A consumer name may resemble the suffix that marks the original of an edited message. That
// consumer's messages must still be treated as ordinary messages.
func nameThatLooksLikeACopyStays(t *testing.T, store FindingInbox) {
	for _, name := range []string{"billing (as it was before 2026)", "billing (as it was 2)"} {
		_, _, err := inboxtest.Protocol(store).Postpone(t.Context(), delivery.Postponed{
			Key: inbox.Key{Consumer: name, MessageID: "m"}, UUID: "m", Topic: "orders", Error: "no rate",
		}, retryAfter(time.Hour))
		require.NoError(t, err)

		requireFound(t, store, inbox.Lookup{MessageID: "m", Consumer: name},
			"retrying in consumer "+name+" (#N), next attempt due at T; failed once: no rate")

		changed, err := store.(retryQueueOperator).GiveUpAll(t.Context(), inboxstore.DeadFilter{Consumer: name})
		require.NoError(t, err)
		require.Equal(t, 1, changed.Changed)

		dead, err := store.ListDead(t.Context(), inboxstore.DeadFilter{Consumer: name})
		require.NoError(t, err)
		require.Len(t, dead, 1)

		names, err := store.(consumerLister).StoredConsumers(t.Context())
		require.NoError(t, err)
		require.Contains(t, names, "billing (as it was before 2026)")
	}
}

func delayedMessageIsPublishedNow(t *testing.T, store FindingOutbox) {
	later := envelope("later")
	later.DueAt = time.Now().Add(time.Hour)

	results, err := store.AppendOwn(t.Context(), later, envelope("due"))
	require.NoError(t, err)

	changed, err := store.RetryNow(t.Context(), results[0].Seq, results[1].Seq, unknownSeq)
	require.NoError(t, err)
	require.Equal(t, outboxstore.Changed{Asked: 3, Changed: 1}, changed)

	claimed, err := store.Claim(t.Context(), outboxstore.ClaimRequest{
		Owner: "forwarder",
		Limit: 10,
		Lease: time.Minute,
	})
	require.NoError(t, err)
	require.Len(t, claimed, 2)

	changed, err = store.RetryNow(t.Context(), results[0].Seq)
	require.NoError(t, err)
	require.Zero(t, changed.Changed, "it is being published")
}

func editedMessageIsPublished(t *testing.T, store FindingOutbox) {
	e := keyed("m", "k")
	e.IdempotencyKey = "business"
	_, err := store.AppendOwn(t.Context(), e)
	require.NoError(t, err)

	claim := func() outboxstore.Claimed {
		t.Helper()
		claimed, err := store.Claim(t.Context(), outboxstore.ClaimRequest{
			Owner: "forwarder",
			Limit: 1,
			Lease: time.Minute,
		})
		require.NoError(t, err)
		require.Len(t, claimed, 1)
		return claimed[0]
	}

	for _, payload := range []string{"one", "two"} {
		_, err = queuetest.Of(store).Reject(t.Context(), []storage.Rejection{{
			Lease:   claim().Lease,
			Error:   "too large",
			Allowed: 1,
		}})
		require.NoError(t, err)
		rows, err := store.List(t.Context(), outboxstore.Filter{State: outboxstore.Dead})
		require.NoError(t, err)

		changed, err := store.Edit(t.Context(), rows[0].Seq, inbox.Edit{Payload: []byte(payload), By: "ann"})
		require.NoError(t, err)
		require.Equal(t, outboxstore.Changed{Asked: 1, Changed: 1}, changed)
	}

	requireFound(t, store, inbox.Lookup{MessageID: "m"},
		"pending in the outbox for topic orders (#N), due since T",
		"edited for topic orders by ann at T; the original is #N",
		"edited for topic orders by ann at T; the original is #N")

	require.Equal(t, "two", string(claim().Envelope.Message.Payload))

	found, err := store.Find(t.Context(), inbox.Lookup{MessageID: "m"})
	require.NoError(t, err)

	t.Run("the first original can be read", func(t *testing.T) {
		row, err := store.Read(t.Context(), found[1].Seq)
		require.NoError(t, err)

		require.EqualValues(t, "edited", row.State)
		require.Equal(t, "orders", row.Envelope.Topic)
		require.Equal(t, "ann", row.By)
		require.Equal(t, "too large", row.LastError)
		require.Equal(t, "payload of m", string(row.Envelope.Message.Payload))
	})

	t.Run("the originals are listed as edited", func(t *testing.T) {
		for state, want := range map[outboxstore.State]int{outboxstore.Forwarded: 0, outboxstore.Edited: 2, "": 3} {
			rows, err := store.List(t.Context(), outboxstore.Filter{State: state})
			require.NoError(t, err)
			require.Len(t, rows, want, state)
		}

		rows, err := store.List(t.Context(), outboxstore.Filter{State: outboxstore.Edited, Topic: "orders", Limit: 1})
		require.NoError(t, err)
		require.Len(t, rows, 1)
	})

	t.Run("a leased message is not edited", func(t *testing.T) {
		changed, err := store.Edit(t.Context(), found[0].Seq, inbox.Edit{Payload: []byte("x"), By: "ann"})
		require.NoError(t, err)
		require.Equal(t, outboxstore.Changed{Asked: 1}, changed, "it is being published")
	})

	t.Run("an edit cannot exceed the size limits", func(t *testing.T) {
		half := strings.Repeat("x", outboxstore.MaxMetadata/2)
		for _, large := range []inbox.Edit{
			{Payload: make([]byte, outboxstore.DefaultMaxPayload+1), By: "ann"},
			{Metadata: map[string]string{"a": half, "b": half}, By: "ann"},
		} {
			_, err = store.Edit(t.Context(), found[0].Seq, large)
			require.ErrorIs(t, err, outboxstore.ErrInvalid)
			require.ErrorContains(t, err, "at most")
		}
	})
}
