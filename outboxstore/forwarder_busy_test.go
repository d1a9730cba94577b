package outboxstore_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// limited is a publisher whose queues have a limited capacity.
type limited struct {
	mu        sync.Mutex
	room      map[string]int
	calls     int
	published map[string][]time.Time // by topic
}

func (l *limited) Publish(topic string, messages ...*message.Message) error {
	return errors.Join(l.PublishEach(topic, messages...)...)
}

func (l *limited) PublishEach(topic string, messages ...*message.Message) []error {
	time.Sleep(2 * time.Millisecond)
	l.mu.Lock()
	defer l.mu.Unlock()

	l.calls++
	errs := make([]error, len(messages))
	for i := range messages {
		if l.room[topic] == 0 {
			errs[i] = outboxstore.Busy(errors.New("the queue is full"))
			continue
		}
		l.room[topic]--
		l.published[topic] = append(l.published[topic], time.Now())
	}

	return errs
}

func (l *limited) Close() error { return nil }

// set sets the remaining capacity of the topic's queue.
func (l *limited) set(topic string, room int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.room[topic] = room
}

func (l *limited) counts(topic string) (calls, published int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.calls, len(l.published[topic])
}

// slow is a Source that claims 2,000 rows per second.
type slow struct{ outboxstore.Source }

func (s slow) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	claimed, err := s.Source.Claim(ctx, r)
	time.Sleep(time.Duration(len(claimed)) * 500 * time.Microsecond)
	return claimed, err
}

// forwarding starts a forwarder in the background. It returns functions that enqueue n messages and stop the forwarder.
func forwarding(t *testing.T, publisher message.Publisher, cfg outboxstore.ForwarderConfig) (stage func(topic, orderingKey string, n int), end func()) {
	work := uow.NewMemory()
	source := outboxstore.NewMemory(work)
	forwarder, err := outboxstore.NewForwarder(slow{source}, publisher, cfg)
	require.NoError(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- forwarder.Run(ctx) }()

	stage = func(topic, orderingKey string, n int) {
		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			envelopes := make([]outboxstore.Envelope, n)
			for i := range envelopes {
				envelopes[i] = outboxstore.Envelope{Topic: topic, OrderingKey: orderingKey, Message: message.NewMessage(topic+strconv.Itoa(i), nil)}
			}
			_, err := source.Append(ctx, envelopes...)
			return err
		}))
	}

	return stage, func() {
		cancel()
		require.NoError(t, <-ended)
	}
}

// C6: messages for a full queue wait without counting as rejected, and barely delay other topics. They are
// published in batches once the queue has room.
func TestC6_FullQueueHoldsUpNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows = 1000
		publisher := &limited{room: map[string]int{}, published: map[string][]time.Time{}}
		stage, end := forwarding(t, publisher, outboxstore.ForwarderConfig{Batch: 500, MaxPause: 5 * time.Minute})
		defer end()
		stage("full", "", rows)
		time.Sleep(10 * time.Minute)
		calls, _ := publisher.counts("full")
		assert.Less(t, calls, rows/10, "one finds out for all")

		publisher.set("other", 1)
		stage("other", "", 1)
		time.Sleep(2 * time.Second)
		_, published := publisher.counts("other")
		assert.Equal(t, 1, published)

		publisher.set("full", rows)
		before, _ := publisher.counts("full")
		time.Sleep(6 * time.Minute)
		after, published := publisher.counts("full")
		assert.Equal(t, rows, published)
		assert.Less(t, after-before, rows/10, "they go together")
	})
}

// C6: a large backlog for a full queue does not delay other topics, although its rows keep becoming due.
func TestC6_ManyWaitingRowsHoldUpNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		publisher := &limited{room: map[string]int{}, published: map[string][]time.Time{}}
		stage, end := forwarding(t, publisher, outboxstore.ForwarderConfig{Poll: 100 * time.Millisecond, MinRetry: 5 * time.Second, MaxRetry: 10 * time.Second})
		defer end()

		stage("full", "", 4000)
		time.Sleep(time.Minute)

		for i := range 20 {
			other := strconv.Itoa(i)
			publisher.set(other, 1)
			staged := time.Now()
			stage(other, "", 1)

			testutil.EventuallyEqual(t, "the message of topic "+other, 1, func() int {
				_, published := publisher.counts(other)
				return published
			}, testutil.Every(10*time.Millisecond))

			require.Less(t, time.Since(staged), time.Second)
			time.Sleep(500 * time.Millisecond)
		}
	})
}

// halves routes a topic to two queues, as a hash exchange might. The first 900 messages go to the first queue.
type halves struct{ *limited }

func (h halves) PublishEach(topic string, messages ...*message.Message) []error {
	errs := make([]error, len(messages))
	for i, msg := range messages {
		n, _ := strconv.Atoi(strings.TrimPrefix(msg.UUID, topic))
		errs[i] = h.limited.PublishEach(strconv.FormatBool(n < 900), msg)[0]
	}
	return errs
}

// C6: a full queue does not block later messages of the same topic that go to another queue.
func TestC6_OneOfTwoQueuesIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		publisher := halves{&limited{room: map[string]int{"false": 1000}, published: map[string][]time.Time{}}}
		stage, end := forwarding(t, publisher, outboxstore.ForwarderConfig{})
		defer end()
		stage("t", "", 1000)
		time.Sleep(15 * time.Minute)
		_, published := publisher.counts("false")
		assert.Equal(t, 100, published)
	})
}

// lastOnly routes one message of a topic to a queue with room, and all others to a full queue.
type lastOnly struct {
	message.Publisher
	uuid string
}

func (l lastOnly) Publish(_ string, messages ...*message.Message) error {
	return l.Publisher.Publish(strconv.FormatBool(messages[0].UUID == l.uuid), messages...)
}

// C6: the same refused messages do not probe a busy topic forever.
func TestC6_WaitingRowsTakeTurns(t *testing.T) {
	for _, minRetry := range []time.Duration{100 * time.Millisecond, 5 * time.Second} {
		t.Run(minRetry.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const rows, maxRetry = 20, time.Minute
				queues := &limited{room: map[string]int{}, published: map[string][]time.Time{}}
				stage, end := forwarding(t, lastOnly{queues, "t19"}, outboxstore.ForwarderConfig{Workers: 1, MinRetry: minRetry, MaxRetry: maxRetry, MaxPause: maxRetry})
				defer end()

				stage("t", "", rows)
				time.Sleep(2 * rows * maxRetry) // every row is refused, so the last needs a second turn
				queues.set("true", 1)
				time.Sleep(2 * rows * maxRetry)

				_, published := queues.counts("true")
				assert.Equal(t, 1, published)
			})
		})
	}
}

// C6: a scheduled job has a new forwarder in every run, which does not remember the refused messages.
func TestC6_C10_WaitingRowsTakeTurnsAcrossForwarders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := uow.NewMemory()
		source := outboxstore.NewMemory(work)
		for i := range 10 {
			require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
				_, err := source.Append(ctx, outboxstore.Envelope{Topic: "t", Message: message.NewMessage(strconv.Itoa(i), nil)})
				return err
			}))
		}

		queues := &limited{room: map[string]int{"true": 1}, published: map[string][]time.Time{}}
		published := 0
		for run := 0; run < 1000 && published == 0; run++ { // the order is random, and about ten runs suffice
			forwarder, err := outboxstore.NewForwarder(source, lastOnly{queues, "9"}, outboxstore.ForwarderConfig{})
			require.NoError(t, err)
			published, err = forwarder.RunOnce(t.Context())
			require.NoError(t, err)
			time.Sleep(time.Minute)
		}

		assert.Equal(t, 1, published)
	})
}

// C6, C7: time spent behind an earlier message of the same ordering key does not increase a message's backoff.
func TestC6_C7_NextInLineWaitsNoLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		publisher := &limited{room: map[string]int{}, published: map[string][]time.Time{}}
		stage, end := forwarding(t, publisher, outboxstore.ForwarderConfig{MinRetry: time.Second, MaxRetry: time.Hour, MaxPause: time.Hour})
		defer end()

		stage("t", "k", 2)
		time.Sleep(20 * time.Minute)
		publisher.set("t", 1)

		testutil.EventuallyEqual(t, "the first message", 1, func() int {
			_, published := publisher.counts("t")
			return published
		}, testutil.Within(2*time.Hour), testutil.Every(time.Second))

		time.Sleep(5 * time.Second)
		publisher.set("t", 1)
		time.Sleep(time.Minute)
		_, published := publisher.counts("t")
		assert.Equal(t, 2, published)
	})
}
