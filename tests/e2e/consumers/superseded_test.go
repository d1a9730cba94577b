//go:build extended

package consumers_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/knownid"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

var stores = harness.Suite[*inboxstore.Store]{
	Pool: databases,
	SQL:  func(_ *testing.T, d *harness.Database) *inboxstore.Store { return database{d}.newStore() },
}

const failedPayload = "failed"

func keyOf(payload, tenant, idempotencyKey string) inbox.Key {
	digest := knownid.Digest("1", []byte(payload), nil)
	return inbox.Key{Consumer: "billing", MessageID: "1", Tenant: tenant, IdempotencyKey: idempotencyKey, Digest: digest}
}

func bury(t *testing.T, s *inboxstore.Store, key inbox.Key) {
	dead := inbox.Dead{
		Consumer:       key.Consumer,
		MessageID:      key.MessageID,
		Tenant:         key.Tenant,
		IdempotencyKey: key.IdempotencyKey,
		Topic:          "t",
		Payload:        []byte(failedPayload),
		Error:          "broken",
	}
	require.NoError(t, storeapi.InboxOf(s).Bury(t.Context(), dead, delivery.Details{Digest: key.Digest}))
}

func postpone(t *testing.T, s *inboxstore.Store, key inbox.Key) {
	retry := delivery.Postponed{Key: key, UUID: key.MessageID, Topic: "t", Payload: []byte(failedPayload), Error: "broken"}
	backoff := func(int) time.Duration { return time.Hour }

	_, _, err := storeapi.InboxOf(s).Postpone(t.Context(), retry, backoff, delivery.Details{Digest: key.Digest})
	require.NoError(t, err)
}

func markProcessed(t *testing.T, s *inboxstore.Store, key inbox.Key) {
	require.NoError(t, s.UnitOfWork().Do(t.Context(), func(ctx context.Context) error {
		_, err := s.TryBegin(ctx, key)
		return err
	}))
}

func purgeProcessed(t *testing.T, s *inboxstore.Store) {
	testutil.Eventually(t, "an inbox row is purged", func() bool {
		n, err := s.Purge(t.Context(), inboxstore.Retention{Processed: time.Microsecond}, 10)
		require.NoError(t, err)
		return n > 0
	})
}

func forgetProcessed(t *testing.T, s *inboxstore.Store) {
	n, err := s.ForgetProcessed(t.Context(), "billing", nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, n)
}

func TestInboxRowTakesOnlyItsOwnMessageWithIt(t *testing.T) {
	deletions := map[string]func(*testing.T, *inboxstore.Store){"purge": purgeProcessed, "forget": forgetProcessed}
	cases := map[string]struct {
		failed, processed inbox.Key
		remaining         int64
	}{
		"same content":            {failed: keyOf(failedPayload, "", ""), processed: keyOf(failedPayload, "", "")},
		"same key, other content": {failed: keyOf(failedPayload, "acme", "ключ"), processed: keyOf("other", "acme", "ключ")},
		"inbox row has no digest": {failed: keyOf(failedPayload, "", ""), processed: inbox.Key{Consumer: "billing", MessageID: "1"}},
		"other content":           {failed: keyOf(failedPayload, "", ""), processed: keyOf("other", "", ""), remaining: 1},
		"other key":               {failed: keyOf(failedPayload, "", "a"), processed: keyOf(failedPayload, "", "b"), remaining: 1},
	}

	for deletion, deleteInboxRow := range deletions {
		for name, c := range cases {
			t.Run(deletion+"/dead/"+name, func(t *testing.T) {
				stores.OnSQL(t, func(t *testing.T, s *inboxstore.Store) {
					bury(t, s, c.failed)
					markProcessed(t, s, c.processed)

					deleteInboxRow(t, s)

					dead, err := s.ListDead(t.Context(), inboxstore.DeadFilter{})
					require.NoError(t, err)
					require.Len(t, dead, int(c.remaining))

					replayed, err := s.ReplayAllDead(t.Context(), inboxstore.DeadFilter{})
					require.NoError(t, err)
					require.Zero(t, replayed.Changed, "the processed message may be a corrected resend of the dead one")
				})
			})

			t.Run(deletion+"/retrying/"+name, func(t *testing.T) {
				stores.OnSQL(t, func(t *testing.T, s *inboxstore.Store) {
					postpone(t, s, c.failed)
					markProcessed(t, s, c.processed)

					deleteInboxRow(t, s)

					stored, err := s.Stored(t.Context(), "billing")
					require.NoError(t, err)
					require.Equal(t, c.remaining, stored.Waiting)

					failures, err := storeapi.InboxOf(s).FailureCount(t.Context(), c.failed)
					require.NoError(t, err)
					require.EqualValues(t, c.remaining, failures)
				})
			})
		}
	}
}

// A replay of the dead message must still be skipped for its key, although a different message has its ID.
func TestPurgeRetainsTheKeyOfADeadMessageWhoseIDIsTaken(t *testing.T) {
	stores.OnSQL(t, func(t *testing.T, s *inboxstore.Store) {
		bury(t, s, keyOf(failedPayload, "", "a"))
		holder := inbox.Key{Consumer: "billing", MessageID: "2", IdempotencyKey: "a"}
		markProcessed(t, s, holder)
		markProcessed(t, s, keyOf("other", "", ""))

		purgeProcessed(t, s)

		seen, err := storeapi.InboxOf(s).Seen(t.Context(), holder, nil)
		require.NoError(t, err)
		require.True(t, seen)
	})
}
