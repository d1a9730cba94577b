package storetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

var errBroker = errors.New("broker says no")

// newForwarder creates a forwarder. Its retry delay is one millisecond, unless cfg sets one.
func newForwarder(
	t testing.TB,
	source outboxstore.Source,
	publisher message.Publisher,
	cfg outboxstore.ForwarderConfig,
) *outboxstore.Forwarder {
	t.Helper()

	if cfg.MinRetry == 0 {
		cfg.MinRetry = time.Millisecond
		cfg.MaxRetry = time.Millisecond
	}

	f, err := outboxstore.NewForwarder(source, publisher, cfg)
	require.NoError(t, err)
	return f
}

// runOnceAndCount forwards one batch, and returns an error unless the broker then has want messages.
func runOnceAndCount(t *testing.T, f *outboxstore.Forwarder, p *broker, want int) error {
	if _, err := f.RunOnce(t.Context()); err != nil {
		return err
	}
	if got := p.count(); got != want {
		return fmt.Errorf("published %d messages, want %d", got, want)
	}
	return nil
}

// awaitBrokerError calls RunOnce until it fails with errBroker, which needs a row whose backoff has ended.
func awaitBrokerError(t *testing.T, f *outboxstore.Forwarder) {
	t.Helper()

	testutil.EventuallyNoError(t, "a failed publish", func() error {
		published, err := f.RunOnce(t.Context())
		if errors.Is(err, errBroker) {
			return nil
		}
		return errors.Join(fmt.Errorf("RunOnce published %d messages", published), err)
	}, patiently)
}

// failMessages returns a function for broker.fail that returns err for the given message IDs.
func failMessages(err error, ids ...string) func(string, *message.Message) error {
	return func(_ string, msg *message.Message) error {
		if slices.Contains(ids, msg.UUID) {
			return err
		}
		return nil
	}
}

func runOncePublishesOneBatchInOrder(t *testing.T, b *outboxBench) {
	b.add(t, envelope("c"), keyed("k1", "k"), envelope("a"), keyed("k2", "k"), envelope("b"))
	p := &broker{}
	f := newForwarder(t, b, p, outboxstore.ForwarderConfig{Batch: 4})

	n, err := f.RunOnce(t.Context())
	require.NoError(t, err)
	assert.Equal(t, 4, n)
	assert.Equal(t, []string{"c", "k1", "a", "k2"}, p.ids())

	n, err = f.RunOnce(t.Context())
	require.NoError(t, err)
	assert.Equal(t, 1, n)

	n, err = f.RunOnce(t.Context())
	require.NoError(t, err)
	assert.Zero(t, n)
	assert.Equal(t, outboxstore.Stats{}, b.stats(t))
	assert.Equal(t, outboxstore.AlreadyEnqueued, b.add(t, envelope("a"))[0].Outcome, "forwarded rows are kept")
}

func retentionZeroDeletesAtCompletion(t *testing.T, b *outboxBench) {
	b.add(t, envelope("a"))

	_, err := newForwarder(t, b, &broker{}, outboxstore.ForwarderConfig{DeleteForwarded: true}).RunOnce(t.Context())
	require.NoError(t, err)

	assert.Equal(t, outboxstore.Enqueued, b.add(t, envelope("a"))[0].Outcome)
}

func messageArrivesAsItWasSent(t *testing.T, b *outboxBench) {
	plain := envelope("plain")
	plain.Message.Metadata = message.Metadata{"traceparent": "00-x", "empty": ""}
	b.add(t, plain)

	rich := envelope("rich")
	rich.ContentType = "text/html"
	rich.Source = "billing"
	rich.OccurredAt = time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	rich.Message.Metadata = message.Metadata{outboxstore.MetadataSource: "the user's own"}
	rich.DueAt = time.Now()
	b.add(t, rich)

	p := &broker{}
	time.Sleep(5 * time.Millisecond) // make sure that rich is due by the database clock too

	_, err := newForwarder(t, b, p, outboxstore.ForwarderConfig{}).RunOnce(t.Context())
	require.NoError(t, err)
	require.Equal(t, []string{"plain", "rich"}, p.ids())
	assert.True(t, p.taken[0].Equals(plain.Message))

	assert.Equal(t, message.Metadata{
		outboxstore.MetadataSource: "the user's own", outboxstore.MetadataContentType: "text/html",
		outboxstore.MetadataOccurredAt: "2020-01-02T03:04:05Z",
	}, p.taken[1].Metadata)

	assert.Equal(t, "billing", outboxstore.FromMessage("", p.taken[1]).Source)
}

func cancellationStopsBeforeTheNextMessage(t *testing.T, b *outboxBench) {
	b.add(t, envelope("a"), envelope("b"), envelope("c"))
	ctx, cancel := context.WithCancel(t.Context())
	p := &broker{fail: func(_ string, msg *message.Message) error {
		if msg.UUID == "b" {
			cancel()
			assert.NoError(t, msg.Context().Err(), "what has begun may finish")
		}
		return nil
	}}

	n, err := newForwarder(t, b, p, outboxstore.ForwarderConfig{}).RunOnce(ctx)
	require.ErrorIs(t, err, context.Canceled)
	assert.Equal(t, 2, n)

	claimed := b.claimUpTo(t, 10)
	assert.Equal(t, []string{"c"}, ids(claimed), "a and b are completed, and c is released immediately")
	assert.Zero(t, claimed[0].Rejections)
}

func rejectionSpendsOneAndParksItsKey(t *testing.T, b *outboxBench) {
	b.add(t, keyed("bad", "k"), keyed("behind", "k"), envelope("other"), keyed("other key", "l"))
	p := &broker{fail: failMessages(outboxstore.Rejected(errBroker), "bad")}
	f := newForwarder(t, b, p, outboxstore.ForwarderConfig{
		MaxRejections: 2,
		MinRetry:      100 * time.Millisecond,
		MaxRetry:      100 * time.Millisecond,
	})

	n, err := f.RunOnce(t.Context())
	require.NoError(t, err)
	assert.Equal(t, 2, n)
	assert.Equal(t, []string{"other", "other key"}, p.ids())

	n, err = f.RunOnce(t.Context())
	require.NoError(t, err)
	assert.Zero(t, n, "the key waits for its head")

	testutil.EventuallyNoError(t, "the message behind the dead one to be published", func() error {
		if _, err := f.RunOnce(t.Context()); err != nil {
			return err
		}
		if !p.has("behind") {
			return errors.New(p.describe())
		}
		return nil
	}, patiently)
	assert.Equal(t, outboxstore.Stats{Dead: 1}, b.stats(t))
	assert.Equal(t, 5, p.attempts())
}

// An error marked as an outage is not counted as a rejection, even if other messages were
// published. The broker may have become unavailable partway through the claimed messages.
func outageBesideASuccessSpendsNothing(t *testing.T, b *outboxBench) {
	b.add(t, envelope("good"), envelope("late"))
	p := &broker{fail: failMessages(outboxstore.Unavailable(errBroker), "late")}
	f := newForwarder(t, b, p, outboxstore.ForwarderConfig{MaxRejections: 1})

	_, err := f.RunOnce(t.Context())
	require.ErrorIs(t, err, outboxstore.ErrUnavailable)

	assert.Equal(t, []string{"good"}, p.ids())
	assert.Equal(t, outboxstore.Stats{Pending: 1}, b.stats(t))
}

func unclassifiedFailureIsARejectionOnlyBesideASuccess(t *testing.T, b *outboxBench) {
	b.add(t, keyed("poison", "k"), keyed("behind", "k"))
	p := &broker{fail: failMessages(errBroker, "poison")}
	f := newForwarder(t, b, p, outboxstore.ForwarderConfig{MaxRejections: 1, MaxPause: time.Millisecond})

	for range 5 { // while no other message succeeds, it is retried and never becomes dead
		awaitBrokerError(t, f)
	}

	assert.Equal(t, outboxstore.Stats{Pending: 2}, b.stats(t))

	// The poison message is rejected once another message succeeds in the same batch.
	i := 0
	testutil.Eventually(t, "the message behind the poison message to be published", func() bool {
		i++
		b.add(t, envelope(fmt.Sprint("good ", i)))
		_, err := f.RunOnce(t.Context())
		require.NoError(t, err)
		return p.has("behind")
	}, patiently, testutil.Showing(p.describe))

	assert.Equal(t, outboxstore.Stats{Dead: 1}, b.stats(t))
}

func undecodableRowDiesAlone(t *testing.T, b *outboxBench) {
	b.add(t, envelope("a"), keyed("bad", "k"), keyed("behind", "k"), envelope("z"))
	b.doTable(t, "UPDATE %s SET metadata = 'no JSON' WHERE message_id = 'bad'")
	p := &broker{}

	n, err := newForwarder(t, b, p, outboxstore.ForwarderConfig{}).RunOnce(t.Context())
	require.NoError(t, err)
	assert.Equal(t, 3, n)
	assert.Equal(t, []string{"a", "behind", "z"}, p.ids())
	assert.Equal(t, outboxstore.Stats{Dead: 1}, b.stats(t))
}

func panicGoesOnAfterTheOthersAreWrittenBack(t *testing.T, b *outboxBench) {
	b.add(t, envelope("done"), keyed("bomb", "k"), keyed("behind", "k"), envelope("rest"))

	p := &broker{fail: func(_ string, msg *message.Message) error {
		if msg.UUID == "bomb" {
			panic("boom")
		}
		return nil
	}}

	f := newForwarder(t, b, p, outboxstore.ForwarderConfig{})

	require.PanicsWithValue(t, "boom", func() { _, _ = f.RunOnce(t.Context()) })
	assert.Equal(t, outboxstore.Stats{Pending: 2, Leased: 1}, b.stats(t))
	assert.Equal(t, []string{"rest"}, ids(b.claimUpTo(t, 10)), "the key is closed until the lease expires")

	assert.Equal(t, 1, b.countRows(t, "message_id = 'bomb' AND rejections = 1 AND state = 'leased'"))
	assert.Equal(t, 1, b.countRows(t, "message_id = 'done' AND state = 'forwarded'"))
}

// A machine that stalls for longer than the lease legitimately loses it. In that case the test is
// repeated with a longer lease.
func runOnceRenewsBetweenMessages(t *testing.T, b *outboxBench) {
	for lease := 2 * time.Second; ; lease *= 3 {
		require.Less(t, lease, 20*time.Second, "a lease was not renewed")
		b.claimUpTo(t, 10) // claim the rows that the previous round released

		for i := range 4 {
			b.add(t, envelope(fmt.Sprint(i, lease)))
		}

		stolen := 0
		p := &broker{fail: func(string, *message.Message) error {
			time.Sleep(lease/4 + 50*time.Millisecond) // a slow broker: the four messages take longer than one lease
			stolen += len(b.claimUpTo(t, 10))
			return nil
		}}

		n, err := newForwarder(t, b, p, outboxstore.ForwarderConfig{Lease: lease}).RunOnce(t.Context())
		if stolen == 0 && n == 4 {
			require.NoError(t, err)
			return
		}
	}
}

func rowWhoseLeaseRanOutIsNotPublished(t *testing.T, b *outboxBench) {
	for lease := time.Second; ; lease *= 4 { // on a slow machine, the lease may expire before the first publish
		require.Less(t, lease, patience, "the first row is not published")
		slow := fmt.Sprint("slow ", lease)
		late := fmt.Sprint("late ", lease)
		b.add(t, envelope(slow), envelope(late))

		stalled := false
		p := &broker{fail: func(_ string, msg *message.Message) error {
			if msg.UUID == slow {
				stalled = true
				time.Sleep(lease + 200*time.Millisecond) // simulate a stall that outlasts the lease
				claimed, err := b.second.Claim(context.Background(), claimRequest(10))
				assert.NoError(t, err)
				assert.Len(t, claimed, 2)
			}
			return nil
		}}

		_, err := newForwarder(t, b, p, outboxstore.ForwarderConfig{Lease: lease}).RunOnce(t.Context())
		if stalled {
			require.ErrorIs(t, err, outboxstore.ErrLeaseLost)
			assert.Equal(t, []string{slow}, p.ids())
			return
		}

		testutil.EventuallyNoError(t, "an empty outbox for the next round", func() error {
			if _, err := newForwarder(t, b, &broker{}, outboxstore.ForwarderConfig{}).RunOnce(t.Context()); err != nil {
				return err
			}
			if stats := b.stats(t); stats != (outboxstore.Stats{}) {
				return fmt.Errorf("the outbox has %+v", stats)
			}
			return nil
		}, patiently)
	}
}

func outageSpendsNothing(t *testing.T, b *outboxBench) {
	for name, failure := range map[string]error{
		"typed":        outboxstore.Unavailable(errBroker),
		"unclassified": errBroker,
	} {
		var batch []outboxstore.Envelope
		for i := range 40 {
			batch = append(batch, envelope(fmt.Sprint(name, i)))
		}
		b.add(t, batch...)

		down := &broker{fail: func(string, *message.Message) error { return failure }}

		f := newForwarder(t, b, down, outboxstore.ForwarderConfig{MaxPause: time.Millisecond})
		for range 6 {
			awaitBrokerError(t, f)
		}

		assert.LessOrEqual(t, down.attempts(), 100, "not the whole batch is tried")
		assert.Equal(t, outboxstore.Stats{Pending: 40}, b.stats(t))

		p := &broker{}
		testutil.EventuallyNoError(t, "every message to be published", func() error {
			return runOnceAndCount(t, newForwarder(t, b, p, outboxstore.ForwarderConfig{}), p, 40)
		}, patiently)

		for _, row := range b.list(t, outboxstore.Filter{}) {
			assert.Zero(t, row.Rejections)
		}
	}
}

// The claim is committed before the publisher is called, and no other transaction is open. A slow
// broker therefore holds no row lock, connection or snapshot.
func nothingIsOpenWhilePublishing(t *testing.T, b *outboxBench) {
	b.add(t, envelope("a"))
	p := &broker{fail: func(string, *message.Message) error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		return b.work.Do(ctx, func(ctx context.Context) error {
			return b.exec(ctx, "UPDATE "+b.table()+" SET source = 'free'")
		})
	}}

	n, err := newForwarder(t, b, p, outboxstore.ForwarderConfig{}).RunOnce(t.Context())
	require.NoError(t, err)
	require.Equal(t, 1, n)
	require.Equal(t, 1, b.countRows(t, "source = 'free' AND state = 'forwarded'"))
}
