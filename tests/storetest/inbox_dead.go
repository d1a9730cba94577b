package storetest

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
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

func (b *inboxBench) letters() DeadLetters { return b.store.(DeadLetters) }

func (b *inboxBench) fail(t *testing.T, messageID string, want int) {
	t.Helper()
	n, err := b.letters().Fail(t.Context(), inbox.Failure{Consumer: "consumer", MessageID: messageID, Topic: "topic", Error: "no " + messageID})
	require.NoError(t, err)
	require.Equal(t, want, n, "failures of %q", messageID)
}

func (b *inboxBench) die(t *testing.T, consumer, messageID, topic, text string) {
	t.Helper()
	require.NoError(t, b.letters().Bury(t.Context(), inbox.Dead{
		Consumer: consumer, MessageID: messageID, Topic: topic, Payload: []byte("payload of " + messageID), Error: text, Attempts: 3,
		Metadata: map[string]string{"k": "v"},
	}))
}

func (b *inboxBench) listDead(t *testing.T, filter inboxstore.DeadFilter) (ids []string, seqs []int64) {
	t.Helper()

	rows, err := b.letters().ListDead(t.Context(), filter)
	require.NoError(t, err)

	ids = []string{}
	for _, row := range rows {
		require.Empty(t, row.Envelope.Message.Payload, "a list has no payloads")
		ids = append(ids, row.Envelope.Message.UUID)
		seqs = append(seqs, row.Seq)
	}

	return ids, seqs
}

func failures(t *testing.T, b *inboxBench) {
	store := b.letters()
	b.fail(t, "a", 1)

	// Rolling back the handler's transaction does not undo the failure count.
	require.Error(t, b.work.Do(t.Context(), func(ctx context.Context) error {
		if !b.SingleConnection && !b.SingleWriter {
			b.fail(t, "a", 2)
		}
		return errPlanned
	}))

	if b.SingleConnection || b.SingleWriter {
		b.fail(t, "a", 2)
	}

	b.fail(t, "b", 1)
	n, err := store.Fail(t.Context(), inbox.Failure{Consumer: "consumer", MessageID: "a", Topic: "topic", Error: "x\x00\xff" + strings.Repeat("y", 3000), Counted: true})
	require.NoError(t, err)
	require.Equal(t, 2, n, "counted as it began")

	n, err = store.Fail(t.Context(), inbox.Failure{Consumer: "other", MessageID: "a", Counted: true})
	require.NoError(t, err)
	require.Equal(t, 1, n, "another consumer's, the count of its beginning was lost")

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

	require.NoError(t, store.Uncount(t.Context(), "consumer", "a"))
	b.fail(t, "a", 2)
	require.NoError(t, store.Uncount(t.Context(), "consumer", "b"))
	b.fail(t, "b", 1)
	require.NoError(t, store.Forget(t.Context(), "consumer", "a"))
	require.NoError(t, store.Forget(t.Context(), "consumer", "unknown"))

	b.fail(t, "a", 1)
	b.requireOutcome(t, inbox.Fresh, id("a"))

	failing, err = store.Failing(t.Context(), inboxstore.DeadFilter{Consumer: "consumer"})
	require.NoError(t, err)
	require.Len(t, failing, 1, "what is handled fails no more")

	_, err = store.Fail(t.Context(), inbox.Failure{Consumer: "consumer"})
	require.ErrorIs(t, err, inbox.ErrNoMessageID)
}

func failureBeside(t *testing.T, b *inboxBench) {
	first, release := b.hold(t, id("m"))
	b.fail(t, "m", 1) // does not block on the delivery's uncommitted inbox row
	release <- nil
	require.NoError(t, testutil.Receive(t, "the first delivery", first, patiently).err)
}

func deadKept(t *testing.T, b *inboxBench) {
	store := b.letters()
	b.fail(t, "m", 1)

	require.NoError(t, store.Bury(t.Context(), inbox.Dead{
		Consumer: "consumer", MessageID: "m", Topic: "topic", Payload: []byte{0, 0xff}, Metadata: map[string]string{"a": "b\x00", "": "empty"},
		Error: "why\x00", Attempts: 5, Tenant: "t", IdempotencyKey: "k",
	}))

	b.fail(t, "m", 1) // Bury has reset the failure count
	require.NoError(t, store.Forget(t.Context(), "consumer", "m"))
	_, seqs := b.listDead(t, inboxstore.DeadFilter{})
	require.Len(t, seqs, 1)

	row, err := store.ReadDead(t.Context(), seqs[0])
	require.NoError(t, err)
	require.Equal(t, "consumer m topic t k why? 5", fmt.Sprint(row.Consumer, " ", row.Envelope.Message.UUID, " ", row.Envelope.Topic, " ",
		row.Envelope.Tenant, " ", row.Envelope.IdempotencyKey, " ", row.LastError, " ", row.Attempts))
	require.Equal(t, []byte{0, 0xff}, []byte(row.Envelope.Message.Payload))
	require.Equal(t, map[string]string{"a": "b\x00", "": "empty"}, map[string]string(row.Envelope.Message.Metadata))
	require.WithinDuration(t, time.Now(), row.DiedAt, time.Minute)

	_, err = store.ReadDead(t.Context(), seqs[0]+1)
	require.ErrorIs(t, err, inboxstore.ErrNoRow)

	// If the message becomes dead again, its existing row is updated with the new error.
	b.die(t, "consumer", "m", "topic", "later")
	row, err = store.ReadDead(t.Context(), seqs[0])
	require.NoError(t, err)
	require.Equal(t, "later", row.LastError)

	// If the message is redelivered and processed, it is no longer dead.
	b.requireOutcome(t, inbox.Fresh, id("m"))
	ids, _ := b.listDead(t, inboxstore.DeadFilter{})
	require.Empty(t, ids)

	changed, err := store.ReplayDead(t.Context(), seqs[0])
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1}, changed, "what is handled is not handled again")
}

func deadListed(t *testing.T, b *inboxBench) {
	for i := range 5 {
		b.die(t, "consumer", fmt.Sprint("m", i), fmt.Sprint("topic", i%2), fmt.Sprint("error 50% ", i))
	}

	b.die(t, "other", "m0", "topic0", "error")

	for want, filter := range map[string]inboxstore.DeadFilter{
		"[m0 m1 m2 m3 m4 m0]": {}, "[m0 m1 m2 m3 m4]": {Consumer: "consumer"}, "[m1 m3]": {Topic: "topic1"}, "[m3]": {Error: "50% 3"},
		"[]": {Age: time.Hour}, "[m0]": {Consumer: "other", Topic: "topic0"}, "[m0 m1]": {Limit: 2},
	} {
		ids, _ := b.listDead(t, filter)
		require.Equal(t, want, fmt.Sprint(ids), "%+v", filter)
	}

	_, seqs := b.listDead(t, inboxstore.DeadFilter{Limit: 4})
	ids, _ := b.listDead(t, inboxstore.DeadFilter{After: seqs[3]})
	require.Equal(t, []string{"m4", "m0"}, ids)

	for _, faulty := range []inboxstore.DeadFilter{{Limit: 1001}, {Limit: -1}, {Age: -1}, {Consumer: "\x00"}, {Error: "\xff"}} {
		_, err := b.letters().ListDead(t.Context(), faulty)
		require.ErrorContains(t, err, "DeadFilter.")
		_, err = b.letters().ReplayAllDead(t.Context(), faulty)
		require.ErrorContains(t, err, "DeadFilter.")
	}
}

func deadReplayed(t *testing.T, b *inboxBench) {
	store := b.letters()
	for _, name := range []string{"a", "b", "c"} {
		b.die(t, "consumer", name, "topic", "error of "+name)
	}

	require.NoError(t, store.Bury(t.Context(), inbox.Dead{Consumer: "consumer", MessageID: "taken", IdempotencyKey: "k", Error: "key"}))
	other := id("holder")
	other.IdempotencyKey = "k"
	b.requireOutcome(t, inbox.Fresh, other)

	_, seqs := b.listDead(t, inboxstore.DeadFilter{})
	b.fail(t, "a", 1) // both messages are redelivered and fail again
	b.fail(t, "taken", 1)
	changed, err := store.ReplayDead(t.Context(), seqs[0], seqs[3], seqs[0], 1<<40)
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 3, Changed: 1}, changed, "one waits; the key of another is taken, one never was")

	b.fail(t, "a", 1)
	b.fail(t, "taken", 2) // not replayed, so its failure count is not reset
	changed, err = store.ReplayDead(t.Context(), seqs[0])
	require.NoError(t, err)
	require.Zero(t, changed.Changed, "it waits already")

	changed, err = store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Error: "error of b"})
	require.NoError(t, err)
	require.Equal(t, inboxstore.Changed{Asked: 1, Changed: 1}, changed)

	ids, _ := b.listDead(t, inboxstore.DeadFilter{})
	require.Equal(t, []string{"c", "taken"}, ids)

	for _, name := range []string{"a", "b"} { // a broker delivery is a duplicate of the replayed message
		outcome, err := b.look(id(name))
		require.NoError(t, err)
		require.Equal(t, inbox.Duplicate, outcome)
	}

	changed, err = store.DiscardDead(t.Context(), seqs[0])
	require.NoError(t, err)
	require.Zero(t, changed.Changed, "it is not dead")

	large := make([]byte, outboxstore.DefaultMaxPayload+1) // the size limit of Accept does not apply to broker messages
	require.NoError(t, store.Bury(t.Context(), inbox.Dead{Consumer: "consumer", MessageID: "large", Payload: large, Error: "large"}))
	changed, err = store.ReplayAllDead(t.Context(), inboxstore.DeadFilter{Error: "large"})
	require.NoError(t, err)
	require.Equal(t, 1, changed.Changed)
}

func deadReplayedBeside(t *testing.T, b *inboxBench) {
	b.die(t, "consumer", "m", "topic", "error")
	_, seqs := b.listDead(t, inboxstore.DeadFilter{})
	first, release := b.hold(t, id("m"))

	replay := ask(func() answer {
		changed, err := b.letters().ReplayDead(t.Context(), seqs...)
		if err == nil && changed.Changed != 0 {
			err = fmt.Errorf("replayed although a delivery handles it: %+v", changed)
		}
		return answer{err: err}
	})

	requireBlocked(t, b.bench, 1, replay)
	release <- nil
	require.NoError(t, testutil.Receive(t, "the first delivery", first, patiently).err)
	require.NoError(t, testutil.Receive(t, "the replay", replay, patiently).err)
	b.requireEffects(t, encode(id("m")))
}

func deadDiscarded(t *testing.T, b *inboxBench) {
	store := b.letters()
	for i := range 4 {
		b.die(t, "consumer", fmt.Sprint("m", i), "topic", fmt.Sprint("error ", i))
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
	b.requireOutcome(t, inbox.Fresh, id("m1")) // a discarded message is treated as new

	changed, err = store.DiscardDead(t.Context())
	require.NoError(t, err)
	require.Zero(t, changed)
}

func failuresPurged(t *testing.T, b *inboxBench) {
	for i := range 5 {
		b.fail(t, fmt.Sprint("m", i), 1)
	}

	purger := b.store.(Purger)
	n, err := purger.Purge(t.Context(), inboxstore.Retention{Dead: time.Hour}, 10)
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
