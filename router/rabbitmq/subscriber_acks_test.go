package rabbitmq

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

// fakeBroker is a fake that settles delivery tags like RabbitMQ and records protocol violations.
type fakeBroker struct {
	mu          sync.Mutex
	outstanding map[uint64]bool
	acked       map[uint64]bool
	nacked      map[uint64]bool
	frames      int
	wrong       []uint64 // tags that the client used incorrectly
}

// newFakeBroker returns a broker with n unacked deliveries.
func newFakeBroker(n int) *fakeBroker {
	b := &fakeBroker{outstanding: map[uint64]bool{}, acked: map[uint64]bool{}, nacked: map[uint64]bool{}}
	for tag := range uint64(n) {
		b.outstanding[tag+1] = true
	}
	return b
}

func (b *fakeBroker) Ack(tag uint64, multiple bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.frames++
	if !b.outstanding[tag] { // RabbitMQ closes the channel
		b.wrong = append(b.wrong, tag)
	}

	for t := range b.outstanding {
		if t == tag || (multiple && t < tag) {
			b.take(t, b.acked)
		}
	}

	return nil
}

func (b *fakeBroker) Nack(tag uint64, multiple, _ bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if multiple {
		b.wrong = append(b.wrong, tag)
	}
	b.take(tag, b.nacked)
	return nil
}

func (b *fakeBroker) Reject(tag uint64, requeue bool) error { return b.Nack(tag, false, requeue) }

func (b *fakeBroker) take(tag uint64, settled map[uint64]bool) {
	if !b.outstanding[tag] {
		b.wrong = append(b.wrong, tag)
	}
	delete(b.outstanding, tag)
	settled[tag] = true
}

// A4: each message is acked or requeued exactly once, as its handler decided, in whichever order the handlers finish.
func TestA4_AcksInAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 60).Draw(t, "messages")
		order := rapid.Permutation(tags(n)).Draw(t, "order")

		nacks := map[uint64]bool{}
		for _, tag := range tags(n) {
			nacks[tag] = rapid.IntRange(0, 3).Draw(t, "nack") == 0
		}

		b := newFakeBroker(n)
		a := newAckBatcher(b, rapid.IntRange(1, 40).Draw(t, "window"))
		handOver(a, n)

		var all sync.WaitGroup
		for _, part := range [][]uint64{order[:n/2], order[n/2:]} {
			all.Go(func() {
				for _, tag := range part {
					if nacks[tag] {
						a.reject(tag, true)
					} else {
						a.ack(tag)
					}
				}
			})
		}

		all.Wait()
		a.close()

		for _, tag := range tags(n) {
			assert.Equal(t, nacks[tag], b.nacked[tag], "nacked %d", tag)
			assert.Equal(t, !nacks[tag], b.acked[tag], "acked %d", tag)
		}

		assert.Empty(t, b.wrong)
		assert.Empty(t, b.outstanding)
	})
}

// A4: a cumulative ack never covers a message that is still being handled.
func TestA4_AcksSpareWhatIsBeingHandled(t *testing.T) {
	const n = 100
	b := newFakeBroker(n)
	a := newAckBatcher(b, 10)
	handOver(a, n)

	open := map[uint64]bool{3: true, 50: true, 51: true, 100: true}
	for _, i := range rand.Perm(n) {
		if tag := uint64(i + 1); !open[tag] {
			a.ack(tag)
		}
	}

	a.close()
	require.Equal(t, open, b.outstanding)
	require.Len(t, b.acked, n-len(open))
	require.Empty(t, b.wrong)
}

// Consecutive acks are sent in one frame.
func TestAcksAreBatched(t *testing.T) {
	b := newFakeBroker(1000)
	a := &ackBatcher{channel: b, inFlightLimit: 1000, unfinished: map[uint64]struct{}{}, wake: make(chan struct{}, 1)}
	handOver(a, 1000)

	for _, tag := range tags(1000) {
		a.ack(tag)
	}

	require.False(t, a.flush(false))
	require.Equal(t, 1, b.frames)
	require.Empty(t, b.outstanding)
}

// An ack behind an unfinished message is delayed only briefly. Further acks do not extend that delay.
func TestAcksBehindASlowMessageDoNotWaitForEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFakeBroker(100)
		a := newAckBatcher(b, 1000)
		defer a.close()

		handOver(a, 100)
		for _, tag := range tags(100)[1:] {
			a.ack(tag)
			time.Sleep(maxAckDelay / 4)
		}

		synctest.Wait()
		b.mu.Lock()
		meanwhile := len(b.acked)
		b.mu.Unlock()

		require.GreaterOrEqual(t, meanwhile, 99-5, "each has waited for as long as others came")
		time.Sleep(maxAckDelay)
		synctest.Wait()
		require.Len(t, b.acked, 99)
		require.Empty(t, a.queued, "nothing is kept for as long as the slow one takes")
	})
}

func handOver(a *ackBatcher, n int) {
	for _, tag := range tags(n) {
		a.track(tag)
	}
}

func tags(n int) (all []uint64) {
	for i := range n {
		all = append(all, uint64(i+1))
	}
	return all
}
