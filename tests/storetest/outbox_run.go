package storetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

// start runs a forwarder in a new goroutine. The returned function stops it and returns the error
// from Run.
func start(t testing.TB, f *outboxstore.Forwarder) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- f.Run(ctx) }()

	stop = sync.OnceValue(func() error {
		cancel()
		select {
		case err := <-done:
			return err
		case <-time.After(patience):
			return errors.New("forwarder: Run does not return")
		}
	})
	t.Cleanup(func() { _ = stop() })

	return stop
}

func runPublishesUntilItsContextEnds(t *testing.T, b *outboxBench) {
	p := &broker{}
	stop := start(t, newForwarder(t, b, p, outboxstore.ForwarderConfig{Batch: 50}))

	const n = 500
	for i := range n / 100 {
		var batch []outboxstore.Envelope
		for j := range 100 {
			e := envelope(fmt.Sprint(i*100 + j))
			if j%2 == 0 {
				e.OrderingKey = fmt.Sprint("key ", j%10)
			}
			batch = append(batch, e)
		}

		b.add(t, batch...)
	}

	testutil.EventuallyEqual(t, "every message to be published", n, p.count, patiently)

	require.NoError(t, stop())
	assert.Equal(t, n, p.attempts())
	assert.Equal(t, outboxstore.Stats{}, b.stats(t))
}

func commitWakesTheForwarderAtOnce(t *testing.T, b *outboxBench) {
	p := &broker{}
	start(t, newForwarder(t, b, p, outboxstore.ForwarderConfig{Poll: time.Hour}))

	for i := range 5 {
		b.add(t, envelope(fmt.Sprint("free", i)), keyed(fmt.Sprint("keyed", i), "k"))
		testutil.EventuallyEqual(t, "the messages to be published without a poll", 2*(i+1), p.count, patiently)
	}
}

func otherProcessesPoll(t *testing.T, b *outboxBench) {
	p := &broker{}
	start(t, newForwarder(t, b.second, p, outboxstore.ForwarderConfig{Poll: 50 * time.Millisecond}))

	b.add(t, envelope("a"))
	testutil.EventuallyEqual(t, "a poll to find the message", 1, p.count, patiently)
}

// With several forwarders, a slow broker and random failures, the messages of each ordering key
// must be published one at a time and in order.
func keysStayInOrderUnderFailures(t *testing.T, b *outboxBench) {
	keys := 15
	perKey := 30
	if b.SingleWriter {
		// use less load: each poll takes the database's only write lock
		keys = 6
		perKey = 12
	}

	var mu sync.Mutex
	busy := map[string]bool{}
	next := map[string]int{}
	violation := ""

	fail := func(_ string, msg *message.Message) error {
		var key string
		var n int

		_, err := fmt.Sscanf(msg.UUID, "%3s-%d", &key, &n)
		if err != nil {
			return err
		}

		mu.Lock()
		if busy[key] {
			violation = "two rows of a key at a time: " + msg.UUID
		}

		busy[key] = true
		if n != next[key] {
			violation = fmt.Sprintf("%s came while %d was next", msg.UUID, next[key])
		}
		mu.Unlock()
		time.Sleep(time.Duration(rand.IntN(500)) * time.Microsecond)

		mu.Lock()
		defer mu.Unlock()

		busy[key] = false

		switch rand.IntN(20) {
		case 0:
			return outboxstore.Rejected(errBroker)
		case 1:
			return outboxstore.Unavailable(errBroker)
		case 2:
			return errBroker
		}

		next[key]++
		return nil
	}

	p := &broker{fail: fail}

	for i := range 3 {
		store := []OutboxStore{b.OutboxStore, b.second}[i%2]
		start(t, newForwarder(t, store, p, outboxstore.ForwarderConfig{
			Batch:         30,
			Workers:       6,
			PerKey:        7,
			Poll:          20 * time.Millisecond,
			MaxRejections: 1000,
			MaxPause:      5 * time.Millisecond,
		}))
	}

	for n := range perKey {
		var batch []outboxstore.Envelope
		for k := range keys {
			batch = append(batch, keyed(fmt.Sprintf("%03d-%d", k, n), fmt.Sprint(k)))
		}
		b.add(t, batch...)
	}

	testutil.Eventually(t, "every message to be published", func() bool { return p.count() >= keys*perKey },
		testutil.Within(3*patience), testutil.Showing(p.describe))

	mu.Lock()
	defer mu.Unlock()

	assert.Empty(t, violation)
	assert.Equal(t, keys*perKey, p.count())
}

func stopDrainsAndGivesBack(t *testing.T, b *outboxBench) {
	var batch []outboxstore.Envelope
	for i := range 50 {
		batch = append(batch, envelope(fmt.Sprint(i)))
	}
	b.add(t, batch...)

	begun := make(chan struct{}, 100)
	release := make(chan struct{})
	p := &broker{fail: func(string, *message.Message) error {
		begun <- struct{}{}
		<-release
		return nil
	}}
	stop := start(t, newForwarder(t, b, p, outboxstore.ForwarderConfig{Workers: 3, DrainTimeout: patience}))

	for range 3 {
		testutil.Receive(t, "the start of a publish", begun, patiently)
	}

	stopped := inBackground(stop)
	b.awaitStats(t, "the release of the waiting rows", outboxstore.Stats{Pending: 47, Leased: 3})

	close(release)
	require.NoError(t, testutil.Receive(t, "the forwarder to stop", stopped, patiently))
	assert.Equal(t, 3, p.count(), "what had begun was finished, nothing else was begun")
	assert.Equal(t, outboxstore.Stats{Pending: 47}, b.stats(t))
	assert.Len(t, b.claimUpTo(t, 100), 47)
}

func publisherThatDoesNotReturnCannotHoldRun(t *testing.T, b *outboxBench) {
	b.add(t, envelope("stuck"), envelope("fine"))
	release := make(chan struct{})
	defer close(release)

	p := &broker{fail: func(_ string, msg *message.Message) error {
		if msg.UUID == "stuck" {
			<-release
		}
		return nil
	}}

	log := testlog.New()
	stop := start(t, newForwarder(t, b, p, outboxstore.ForwarderConfig{
		DrainTimeout: 50 * time.Millisecond,
		Logger:       log,
	}))
	testutil.EventuallyEqual(t, "the other message to be published", 1, p.count, patiently)

	// Wait for this before stopping, because Run waits only a limited time for the database.
	b.awaitStats(t, "the completion of the other row", outboxstore.Stats{Leased: 1})

	require.NoError(t, stop())
	assert.True(t, log.Has("error", "does not return"))
	assert.Equal(t, outboxstore.Stats{Leased: 1}, b.stats(t), "its lease is left to expire")
}

func publisherThatHeedsItsContextIsInterruptedWithoutBlame(t *testing.T, b *outboxBench) {
	begun := make(chan struct{}, 100)
	p := &broker{fail: func(_ string, msg *message.Message) error {
		begun <- struct{}{}
		<-msg.Context().Done()
		return msg.Context().Err()
	}}

	for round := 0; ; round++ {
		id := fmt.Sprint("slow", round)
		b.add(t, envelope(id))
		stop := start(t, newForwarder(t, b, p, outboxstore.ForwarderConfig{DrainTimeout: 50 * time.Millisecond}))
		testutil.Receive(t, "the start of the publish", begun, patiently)

		began := time.Now()
		err := stop()

		if time.Since(began) > 5*time.Second {
			continue // Run may have timed out on the database and left the row leased; try again
		}

		require.NoError(t, err)
		claimed := b.claimUpTo(t, 10)
		require.Contains(t, ids(claimed), id)
		assert.Zero(t, claimed[0].Rejections)

		return
	}
}

func panicGoesOnInTheCallersGoroutine(t *testing.T, b *outboxBench) {
	b.add(t, envelope("a"), envelope("bomb"), envelope("b"))

	p := &broker{fail: func(_ string, msg *message.Message) error {
		if msg.UUID == "bomb" {
			panic("boom")
		}
		return nil
	}}

	log := testlog.New()
	f := newForwarder(t, b, p, outboxstore.ForwarderConfig{Workers: 1, Logger: log})

	require.PanicsWithValue(t, "boom", func() { _ = f.Run(context.Background()) })
	assert.Equal(t, outboxstore.Stats{Pending: 1, Leased: 1}, b.stats(t))
	assert.True(t, log.Has("error", "panicked", "boom", "outbox_run.go"), "the entry has the stack of the panic")
	assert.Equal(t, []string{"b"}, ids(b.claimUpTo(t, 10)))
}

// A machine that stalls for longer than the lease legitimately loses it. In that case the test is
// repeated with a longer lease.
func leaseIsRenewedWhilePublishingAndNoLonger(t *testing.T, b *outboxBench) {
	for lease := time.Second; !renewedWhilePublishing(t, b, lease); lease *= 3 {
		require.Less(t, lease, 9*time.Second, "a lease was not renewed")
	}
}

// renewedWhilePublishing blocks the publish of one row, and checks that its lease is renewed until PublishTimeout and
// then expires. It returns false if the lease was lost early.
func renewedWhilePublishing(t *testing.T, b *outboxBench, lease time.Duration) bool {
	b.claimUpTo(t, 10) // claim the rows that the previous round released
	key := lease.String()
	slow := b.add(t, keyed("slow "+key, key), keyed("behind "+key, key))[0].Seq

	release := make(chan struct{})
	p := &broker{fail: func(string, *message.Message) error {
		<-release
		return nil
	}}
	source := &renewalCounter{Source: b, of: slow}

	stop := start(t, newForwarder(t, queuetest.Intercept(source), p, outboxstore.ForwarderConfig{
		Lease: lease, PublishTimeout: 2 * lease, DrainTimeout: 50 * time.Millisecond,
	}))
	defer func() {
		close(release)
		_ = stop()
	}()

	testutil.Eventually(t, "a renewal without the slow row, or a lost lease", func() bool {
		return source.without.Load() > 0 || source.lost.Load()
	}, patiently, testutil.Showing(func() string { return fmt.Sprint("renewals with it: ", source.with.Load()) }))
	if source.lost.Load() || source.with.Load() == 0 {
		return false
	}

	var taken []outboxstore.Claimed
	testutil.Eventually(t, "the takeover of the slow row", func() bool {
		claimed, err := b.second.Claim(context.Background(), claimRequest(10))
		require.NoError(t, err)
		taken = append(taken, claimed...)
		return len(taken) > 0
	}, patiently, testutil.Every(lease/10))

	assert.Equal(t, slow, taken[0].Lease.Seq)
	return true
}

// renewalCounter wraps a source and counts the renewals that do and do not include a given row. It also
// records whether a lease was lost.
type renewalCounter struct {
	outboxstore.Source
	of            int64
	with, without atomic.Int32
	lost          atomic.Bool
}

func (r *renewalCounter) Renew(ctx context.Context, leases []outboxstore.Lease, lease time.Duration) (int, error) {
	counter := &r.without
	for _, l := range leases {
		if l.Seq == r.of {
			counter = &r.with
		}
	}

	if len(leases) > 0 {
		counter.Add(1)
	}

	n, err := queuetest.Of(r.Source).Renew(ctx, leases, lease)
	if errors.Is(err, outboxstore.ErrLeaseLost) {
		r.lost.Store(true)
	}

	return n, err
}

func databaseOutageIsSurvived(t *testing.T, b *outboxBench) {
	source := &outageSource{Source: b}
	p := &broker{fail: func(_ string, msg *message.Message) error {
		if msg.UUID == "first" {
			source.down.Store(true) // after the claim, before the outcome is recorded
		}
		return nil
	}}

	log := testlog.New()
	stop := start(t, newForwarder(t, source, p, outboxstore.ForwarderConfig{
		MaxPause: 50 * time.Millisecond,
		Poll:     10 * time.Millisecond,
		Logger:   log,
	}))

	b.add(t, envelope("first"))
	testutil.Eventually(t, "the log entries about the outage", func() bool {
		return log.Has("error", "could not be written", "gone") && log.Has("error", "could not be claimed")
	}, patiently, testutil.Showing(log.String))

	source.down.Store(false)
	b.add(t, envelope("second"))

	p.awaitPublished(t, "second")
	b.awaitStats(t, "the completion of both rows", outboxstore.Stats{})
	assert.True(t, log.Has("info", "can be claimed again"))

	require.NoError(t, stop())
	assert.Equal(t, 2, p.attempts(), "nothing is published twice: the outcome was kept")
}

func runMayBeStoppedBeforeItStartsAndStartedAgain(t *testing.T, b *outboxBench) {
	p := &broker{}
	f := newForwarder(t, b, p, outboxstore.ForwarderConfig{})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.NoError(t, f.Run(ended))

	stop := start(t, f)
	b.add(t, envelope("a"))
	testutil.EventuallyEqual(t, "the message to be published", 1, p.count, patiently)

	require.ErrorIs(t, f.Run(ended), outboxstore.ErrRunning)

	require.NoError(t, stop())
	require.NoError(t, f.Run(ended))
}

func outageEndsByItself(t *testing.T, b *outboxBench) {
	const unavailable = "event=outbox_broker_unavailable"

	for name, failure := range map[string]error{
		"typed":        outboxstore.Unavailable(errBroker),
		"unclassified": errBroker,
	} {
		t.Run(name, func(t *testing.T) {
			var isUp, mayRecover atomic.Bool
			p := &broker{fail: func(string, *message.Message) error {
				if isUp.Load() {
					return nil
				}
				return failure
			}}

			log := testlog.New()

			// End the outage at the first claim after a backoff, when no publish is in progress.
			// Otherwise one message could fail while another succeeds. That failure would count as
			// a rejection, and MaxRejections is 1.
			pauses := 0
			source := &hookedSource{Source: b, before: func() {
				before := pauses
				pauses = log.Count("error", unavailable)
				if pauses > before && mayRecover.Load() {
					isUp.Store(true)
				}
			}}

			f := newForwarder(t, source, p, outboxstore.ForwarderConfig{
				MaxPause:      100 * time.Millisecond,
				Poll:          50 * time.Millisecond,
				MaxRejections: 1,
				Logger:        log,
			})
			start(t, f)

			var batch []outboxstore.Envelope
			for i := range 200 {
				batch = append(batch, envelope(fmt.Sprint(name, i)))
			}
			b.add(t, batch...)

			testutil.Eventually(t, "three backoffs", func() bool {
				return log.Has("error", unavailable, "times=3") || log.Count("error", unavailable) >= 3
			}, patiently, testutil.Showing(log.String))
			assert.Less(t, p.attempts(), 50*log.Count("error", unavailable), "the forwarder sends only a few probes")
			assert.Zero(t, b.stats(t).Dead)

			mayRecover.Store(true)
			testutil.EventuallyEqual(t, "every message to be published", 200, p.count, patiently)
			b.awaitStats(t, "the completion of every row", outboxstore.Stats{})
		})
	}
}

// hookedSource wraps a source and calls a hook before each claim.
type hookedSource struct {
	outboxstore.Source
	before func()
}

func (c *hookedSource) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	c.before()
	return c.Source.Claim(ctx, r)
}

// outageSource wraps a source and simulates a database outage while down is true.
type outageSource struct {
	outboxstore.Source
	down atomic.Bool
}

var errDatabase = errors.New("the database is gone")

func (f *outageSource) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	if f.down.Load() {
		return nil, errDatabase
	}
	return f.Source.Claim(ctx, r)
}

func (f *outageSource) Complete(ctx context.Context, l []outboxstore.Lease, keep bool) (int, error) {
	if f.down.Load() {
		return 0, errDatabase
	}
	return f.Source.Complete(ctx, l, keep)
}
