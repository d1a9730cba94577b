package storetest

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// DeadLetters is a store that counts failed deliveries and acts as a dead-letter queue. It can
// list, read, replay and discard dead messages.
type DeadLetters interface {
	middleware.FailureStore
	Failing(ctx context.Context, filter inboxstore.DeadFilter) ([]inboxstore.Failing, error)
	ListDead(ctx context.Context, filter inboxstore.DeadFilter) ([]inboxstore.DeadRow, error)
	ReadDead(ctx context.Context, seq int64) (inboxstore.DeadRow, error)
	ReplayDead(ctx context.Context, seqs ...int64) (inboxstore.Changed, error)
	ReplayAllDead(ctx context.Context, filter inboxstore.DeadFilter) (inboxstore.Changed, error)
	DiscardDead(ctx context.Context, seqs ...int64) (inboxstore.Changed, error)
	DiscardAllDead(ctx context.Context, filter inboxstore.DeadFilter) (inboxstore.Changed, error)
}

func (b *inboxBench) deadLetters() DeadLetters { return b.store.(DeadLetters) }

// recordFailure records a failed delivery, and returns the message's number of failures.
func (b *inboxBench) recordFailure(t *testing.T, messageID string) int {
	t.Helper()

	failure := delivery.Failure{Consumer: "consumer", MessageID: messageID, Topic: "topic", Error: "no " + messageID}
	failures, err := inboxtest.Protocol(b.deadLetters()).Fail(t.Context(), failure)
	require.NoError(t, err)
	return failures
}

// addDead stores a dead message. The consumer, topic and error have defaults, and the other fields are fixed.
func (b *inboxBench) addDead(t *testing.T, dead inbox.Dead) {
	t.Helper()

	dead.Consumer = cmp.Or(dead.Consumer, "consumer")
	dead.Topic = cmp.Or(dead.Topic, "topic")
	dead.Error = cmp.Or(dead.Error, "error")
	dead.Payload = []byte("payload of " + dead.MessageID)
	dead.Metadata = map[string]string{"k": "v"}
	dead.Attempts = 3
	require.NoError(t, inboxtest.Protocol(b.deadLetters()).Bury(t.Context(), dead))
}

func (b *inboxBench) listDead(t *testing.T, filter inboxstore.DeadFilter) (ids []string, seqs []int64) {
	t.Helper()

	rows, err := b.deadLetters().ListDead(t.Context(), filter)
	require.NoError(t, err)

	ids = []string{}
	for _, row := range rows {
		require.Empty(t, row.Envelope.Message.Payload, "a list has no payloads")
		ids = append(ids, row.Envelope.Message.UUID)
		seqs = append(seqs, row.Seq)
	}

	return ids, seqs
}

func failuresAreCounted(t *testing.T, b *inboxBench) {
	store := b.deadLetters()

	t.Run("a rollback does not undo the count", func(t *testing.T) {
		require.Equal(t, 1, b.recordFailure(t, "a"))

		require.Error(t, b.work.Do(t.Context(), func(ctx context.Context) error {
			if !b.SingleConnection && !b.SingleWriter {
				require.Equal(t, 2, b.recordFailure(t, "a"))
			}
			return errPlanned
		}))

		if b.SingleConnection || b.SingleWriter {
			require.Equal(t, 2, b.recordFailure(t, "a"))
		}
	})

	t.Run("a counted attempt is not counted again", func(t *testing.T) {
		require.Equal(t, 1, b.recordFailure(t, "b"))

		n, err := inboxtest.Protocol(store).Fail(t.Context(), delivery.Failure{
			Consumer:  "consumer",
			MessageID: "a",
			Topic:     "topic",
			Error:     "x\x00\xff" + strings.Repeat("y", 3000),
			Counted:   true,
		})
		require.NoError(t, err)
		require.Equal(t, 2, n, "the attempt was counted when it began")

		n, err = inboxtest.Protocol(store).Fail(t.Context(), delivery.Failure{Consumer: "other", MessageID: "a", Counted: true})
		require.NoError(t, err)
		require.Equal(t, 1, n, "another consumer has a separate count, which is at least one")
	})

	t.Run("failing messages are listed", func(t *testing.T) {
		failing, err := store.Failing(t.Context(), inboxstore.DeadFilter{Consumer: "consumer", Topic: "topic"})
		require.NoError(t, err)
		require.Len(t, failing, 2)
		require.Equal(t, "a", failing[0].MessageID, "the latest first")
		require.Equal(t, 2, failing[0].Attempts)
		require.True(t, strings.HasPrefix(failing[0].LastError, "x??yyy"), "%.20q", failing[0].LastError)
		require.LessOrEqual(t, len(failing[0].LastError), inboxstore.MaxErrorLength+len("…"))
		require.False(t, failing[0].LastFailedAt.Before(failing[0].FirstFailedAt))

		failing, err = store.Failing(t.Context(), inboxstore.DeadFilter{Error: "no b", Limit: 5})
		require.NoError(t, err)
		require.Len(t, failing, 1)
	})

	t.Run("Uncount takes back one attempt", func(t *testing.T) {
		require.NoError(t, inboxtest.Protocol(store).Uncount(t.Context(), "consumer", "a"))
		require.Equal(t, 2, b.recordFailure(t, "a"))

		require.NoError(t, inboxtest.Protocol(store).Uncount(t.Context(), "consumer", "b"))
		require.Equal(t, 1, b.recordFailure(t, "b"))
	})

	t.Run("Forget resets the count", func(t *testing.T) {
		require.NoError(t, inboxtest.Protocol(store).Forget(t.Context(), "consumer", "a"))
		require.NoError(t, inboxtest.Protocol(store).Forget(t.Context(), "consumer", "unknown"))
		require.Equal(t, 1, b.recordFailure(t, "a"))
	})

	t.Run("a processed message is not listed", func(t *testing.T) {
		b.requireOutcome(t, inbox.Fresh, keyFor("a"))

		failing, err := store.Failing(t.Context(), inboxstore.DeadFilter{Consumer: "consumer"})
		require.NoError(t, err)
		require.Len(t, failing, 1, "only the other message is still failing")
	})

	t.Run("a failure needs a message ID", func(t *testing.T) {
		_, err := inboxtest.Protocol(store).Fail(t.Context(), delivery.Failure{Consumer: "consumer"})
		require.ErrorIs(t, err, inbox.ErrNoMessageID)
	})
}

func failureDoesNotWait(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, keyFor("m"))

	require.Equal(t, 1, b.recordFailure(t, "m")) // does not block on the delivery's uncommitted inbox row

	release <- nil
	require.NoError(t, testutil.Receive(t, "the first delivery", first, patiently).err)
}

func deadMessageIsStoredWhole(t *testing.T, b *inboxBench) {
	store := b.deadLetters()
	require.Equal(t, 1, b.recordFailure(t, "m"))

	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{
		Consumer:       "consumer",
		MessageID:      "m",
		Topic:          "topic",
		Payload:        []byte{0, 0xff},
		Metadata:       map[string]string{"a": "b\x00", "": "empty"},
		Error:          "why\x00",
		Attempts:       5,
		Tenant:         "t",
		IdempotencyKey: "k",
	}))

	require.Equal(t, 1, b.recordFailure(t, "m")) // Bury has reset the failure count
	require.NoError(t, inboxtest.Protocol(store).Forget(t.Context(), "consumer", "m"))

	_, seqs := b.listDead(t, inboxstore.DeadFilter{})
	require.Len(t, seqs, 1)

	t.Run("every field is stored", func(t *testing.T) {
		row, err := store.ReadDead(t.Context(), seqs[0])
		require.NoError(t, err)

		require.Equal(t, "consumer", row.Consumer)
		require.Equal(t, "m", row.Envelope.Message.UUID)
		require.Equal(t, "topic", row.Envelope.Topic)
		require.Equal(t, "t", row.Envelope.Tenant)
		require.Equal(t, "k", row.Envelope.IdempotencyKey)
		require.Equal(t, "why?", row.LastError)
		require.Equal(t, 5, row.Attempts)
		require.Equal(t, []byte{0, 0xff}, []byte(row.Envelope.Message.Payload))
		require.Equal(t, map[string]string{"a": "b\x00", "": "empty"}, map[string]string(row.Envelope.Message.Metadata))
		require.WithinDuration(t, time.Now(), row.DiedAt, time.Minute)

		_, err = store.ReadDead(t.Context(), seqs[0]+1)
		require.ErrorIs(t, err, inboxstore.ErrNoRow)
	})

	t.Run("a second Bury updates the row", func(t *testing.T) {
		b.addDead(t, inbox.Dead{MessageID: "m", Tenant: "t", IdempotencyKey: "k", Error: "later"})

		row, err := store.ReadDead(t.Context(), seqs[0])
		require.NoError(t, err)
		require.Equal(t, "later", row.LastError)
	})

	t.Run("a processed redelivery is no longer dead", func(t *testing.T) {
		b.requireOutcome(t, inbox.Fresh, keyFor("m"))
		ids, _ := b.listDead(t, inboxstore.DeadFilter{})
		require.Empty(t, ids)

		changed, err := store.ReplayDead(t.Context(), seqs[0])
		require.NoError(t, err)
		require.Equal(t, inboxstore.Changed{Asked: 1}, changed, "a processed message is not replayed")
	})
}

func deadListed(t *testing.T, b *inboxBench) {
	for i := range 5 {
		b.addDead(t, inbox.Dead{
			MessageID: fmt.Sprint("m", i),
			Topic:     fmt.Sprint("topic", i%2),
			Error:     fmt.Sprint("error 50% ", i),
		})
	}
	b.addDead(t, inbox.Dead{Consumer: "other", MessageID: "m0", Topic: "topic0"})

	t.Run("filters", func(t *testing.T) {
		for _, test := range []struct {
			filter inboxstore.DeadFilter
			want   []string
		}{
			{filter: inboxstore.DeadFilter{}, want: []string{"m0", "m1", "m2", "m3", "m4", "m0"}},
			{filter: inboxstore.DeadFilter{Consumer: "consumer"}, want: []string{"m0", "m1", "m2", "m3", "m4"}},
			{filter: inboxstore.DeadFilter{Topic: "topic1"}, want: []string{"m1", "m3"}},
			{filter: inboxstore.DeadFilter{Error: "50% 3"}, want: []string{"m3"}},
			{filter: inboxstore.DeadFilter{Age: time.Hour}, want: []string{}},
			{filter: inboxstore.DeadFilter{Consumer: "other", Topic: "topic0"}, want: []string{"m0"}},
			{filter: inboxstore.DeadFilter{Limit: 2}, want: []string{"m0", "m1"}},
		} {
			ids, _ := b.listDead(t, test.filter)
			require.Equal(t, test.want, ids, "%+v", test.filter)
		}
	})

	t.Run("pagination", func(t *testing.T) {
		_, seqs := b.listDead(t, inboxstore.DeadFilter{Limit: 4})
		ids, _ := b.listDead(t, inboxstore.DeadFilter{After: seqs[3]})
		require.Equal(t, []string{"m4", "m0"}, ids)
	})

	t.Run("invalid filters", func(t *testing.T) {
		for _, invalid := range []inboxstore.DeadFilter{
			{Limit: 1001},
			{Limit: -1},
			{Age: -1},
			{Consumer: "\x00"},
			{Error: "\xff"},
		} {
			_, err := b.deadLetters().ListDead(t.Context(), invalid)
			require.ErrorContains(t, err, "DeadFilter.")
			_, err = b.deadLetters().ReplayAllDead(t.Context(), invalid)
			require.ErrorContains(t, err, "DeadFilter.")
		}
	})
}

func deadReplayed(t *testing.T, b *inboxBench) {
	store := b.deadLetters()
	for _, name := range []string{"a", "b", "c"} {
		b.addDead(t, inbox.Dead{MessageID: name, Error: "error of " + name})
	}

	// Another message takes this dead message's idempotency key.
	require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{
		Consumer:       "consumer",
		MessageID:      "taken",
		IdempotencyKey: "k",
		Error:          "key",
	}))
	other := keyFor("holder")
	other.IdempotencyKey = "k"
	b.requireOutcome(t, inbox.Fresh, other)

	_, seqs := b.listDead(t, inboxstore.DeadFilter{})

	t.Run("by sequence number", func(t *testing.T) {
		require.Equal(t, 1, b.recordFailure(t, "a")) // both messages are redelivered and fail again
		require.Equal(t, 1, b.recordFailure(t, "taken"))

		changed, err := store.ReplayDead(t.Context(), seqs[0], seqs[3], seqs[0], unknownSeq)
		require.NoError(t, err)
		require.Equal(t, inboxstore.Changed{Asked: 3, Changed: 1}, changed,
			"the taken key and the unknown row are skipped")

		require.Equal(t, 1, b.recordFailure(t, "a"))
		require.Equal(t, 2, b.recordFailure(t, "taken")) // not replayed, so its failure count is not reset

		changed, err = store.ReplayDead(t.Context(), seqs[0])
		require.NoError(t, err)
		require.Zero(t, changed.Changed, "it waits already")
	})

	t.Run("by filter", func(t *testing.T) {
		changed, err := store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Error: "error of b"})
		require.NoError(t, err)
		require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)

		ids, _ := b.listDead(t, inboxstore.DeadFilter{})
		require.Equal(t, []string{"c", "taken"}, ids)
	})

	t.Run("a broker delivery of a replayed message is a duplicate", func(t *testing.T) {
		for _, name := range []string{"a", "b"} {
			outcome, err := b.probeOutcome(keyFor(name))
			require.NoError(t, err)
			require.Equal(t, inbox.Duplicate, outcome)
		}
	})

	t.Run("a replayed message is not discarded", func(t *testing.T) {
		changed, err := store.DiscardDead(t.Context(), seqs[0])
		require.NoError(t, err)
		require.Zero(t, changed.Changed, "it is not dead")
	})

	t.Run("a large message is replayed", func(t *testing.T) {
		// The size limit of Accept does not apply to broker messages.
		large := make([]byte, outboxstore.DefaultMaxPayload+1)
		require.NoError(t, inboxtest.Protocol(store).Bury(t.Context(), inbox.Dead{
			Consumer:  "consumer",
			MessageID: "large",
			Payload:   large,
			Error:     "large",
		}))

		changed, err := store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Error: "large"})
		require.NoError(t, err)
		require.Equal(t, 1, changed.Changed)
	})
}

func replayWaitsForADelivery(t *testing.T, b *inboxBench) {
	b.addDead(t, inbox.Dead{MessageID: "m"})
	_, seqs := b.listDead(t, inboxstore.DeadFilter{})
	first, release := b.hold(t, keyFor("m"))

	replay := inBackground(func() deliveryResult {
		changed, err := b.deadLetters().ReplayDead(t.Context(), seqs...)
		if err == nil && changed.Changed != 0 {
			err = fmt.Errorf("replayed although a delivery handles it: %+v", changed)
		}
		return deliveryResult{err: err}
	})

	requireBlocked(t, b.bench, replay)

	release <- nil
	require.NoError(t, testutil.Receive(t, "the first delivery", first, patiently).err)
	require.NoError(t, testutil.Receive(t, "the replay", replay, patiently).err)
	b.requireEffects(t, effectName(keyFor("m")))
}

func deadDiscarded(t *testing.T, b *inboxBench) {
	store := b.deadLetters()
	for i := range 4 {
		b.addDead(t, inbox.Dead{MessageID: fmt.Sprint("m", i), Error: fmt.Sprint("error ", i)})
	}
	_, seqs := b.listDead(t, inboxstore.DeadFilter{})

	changed, err := store.DiscardDead(t.Context(), seqs[1], seqs[2])
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 2, Changed: 2}, changed)

	changed, err = store.DiscardAllDead(t.Context(), inboxstore.DeadFilter{Error: "error 3"})
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)

	ids, _ := b.listDead(t, inboxstore.DeadFilter{})
	require.Equal(t, []string{"m0"}, ids)
	b.requireOutcome(t, inbox.Fresh, keyFor("m1")) // a discarded message is treated as new

	changed, err = store.DiscardDead(t.Context())
	require.NoError(t, err)
	require.Zero(t, changed)
}

func failuresPurged(t *testing.T, b *inboxBench) {
	for i := range 5 {
		require.Equal(t, 1, b.recordFailure(t, fmt.Sprint("m", i)))
	}
	purger := b.store.(Purger)

	n, err := purger.Purge(t.Context(), inboxstore.Retention{Dead: time.Hour}, purgeLimit)
	require.NoError(t, err)
	require.Zero(t, n)

	testutil.EventuallyEqual(t, "the purge of every failure", 5, func() int64 {
		purged, err := purger.Purge(t.Context(), inboxstore.Retention{Dead: time.Microsecond}, 2)
		require.NoError(t, err)
		require.LessOrEqual(t, purged, int64(2))

		n += purged
		return n
	}, patiently)
}
