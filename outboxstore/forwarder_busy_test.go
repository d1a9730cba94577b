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
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// limitedPublisher is a publisher whose queues have a limited capacity.
type limitedPublisher struct {
	mu        sync.Mutex
	room      map[string]int
	calls     int
	published map[string][]time.Time // by topic
}

// newLimitedPublisher returns a publisher whose queues are all full.
func newLimitedPublisher() *limitedPublisher {
	return &limitedPublisher{room: map[string]int{}, published: map[string][]time.Time{}}
}

func (l *limitedPublisher) Publish(topic string, messages ...*message.Message) error {
	return errors.Join(l.PublishEach(topic, messages...)...)
}

func (l *limitedPublisher) PublishEach(topic string, messages ...*message.Message) []error {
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

func (l *limitedPublisher) Close() error { return nil }

// setRoom sets the remaining capacity of the topic's queue.
func (l *limitedPublisher) setRoom(topic string, room int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.room[topic] = room
}

func (l *limitedPublisher) callCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.calls
}

func (l *limitedPublisher) publishedTo(topic string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.published[topic])
}

// slowSource is a Source that claims 2,000 rows per second.
type slowSource struct{ outboxstore.Source }

func (s slowSource) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	claimed, err := s.Source.Claim(ctx, r)
	time.Sleep(time.Duration(len(claimed)) * 500 * time.Microsecond)
	return claimed, err
}

// backlog describes messages of one topic. Their IDs are the topic followed by a number, starting at 0.
type backlog struct {
	topic, orderingKey string
	messages           int
}

// startForwarding starts a forwarder in the background. It returns functions that enqueue messages and stop it.
func startForwarding(
	t *testing.T, publisher message.Publisher, cfg outboxstore.ForwarderConfig,
) (enqueue func(backlog), stop func()) {
	work := testdb.New(t).Work
	source := outboxstore.New(work)
	forwarder, err := outboxstore.NewForwarder(slowSource{source}, publisher, cfg)
	require.NoError(t, err)

	enqueue = func(b backlog) {
		envelopes := make([]outboxstore.Envelope, b.messages)
		for i := range envelopes {
			envelopes[i] = newEnvelope(b.topic, b.topic+strconv.Itoa(i))
			envelopes[i].OrderingKey = b.orderingKey
		}

		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			_, err := source.Append(ctx, envelopes...)
			return err
		}))
	}

	return enqueue, runForwarder(t, forwarder)
}

// C6: messages for a full queue wait without counting as rejected, and barely delay other topics. They are
// published in batches once the queue has room.
func TestC6_FullQueueHoldsUpNobodyElse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows = 1000
		publisher := newLimitedPublisher()
		enqueue, stop := startForwarding(t, publisher, outboxstore.ForwarderConfig{Batch: 500, MaxPause: 5 * time.Minute})
		defer stop()

		enqueue(backlog{topic: "full", messages: rows})
		time.Sleep(10 * time.Minute)
		assert.Less(t, publisher.callCount(), rows/10, "one call probes the queue for all rows")

		publisher.setRoom("other", 1)
		enqueue(backlog{topic: "other", messages: 1})
		time.Sleep(2 * time.Second)
		assert.Equal(t, 1, publisher.publishedTo("other"))

		publisher.setRoom("full", rows)
		callsBefore := publisher.callCount()
		time.Sleep(6 * time.Minute)
		assert.Equal(t, rows, publisher.publishedTo("full"))
		assert.Less(t, publisher.callCount()-callsBefore, rows/10, "the rows are published in batches")
	})
}

// C6: a large backlog for a full queue does not delay other topics, although its rows keep becoming due.
func TestC6_ManyWaitingRowsHoldUpNobodyElse(t *testing.T) {
	testutil.Extended(t) // the backlog costs seconds of SQL

	synctest.Test(t, func(t *testing.T) {
		publisher := newLimitedPublisher()
		enqueue, stop := startForwarding(t, publisher, outboxstore.ForwarderConfig{
			Poll:     100 * time.Millisecond,
			MinRetry: 5 * time.Second,
			MaxRetry: 10 * time.Second,
		})
		defer stop()

		enqueue(backlog{topic: "full", messages: 4000})
		time.Sleep(time.Minute)

		for i := range 20 {
			other := strconv.Itoa(i)
			publisher.setRoom(other, 1)
			enqueuedAt := time.Now()
			enqueue(backlog{topic: other, messages: 1})

			testutil.EventuallyEqual(t, "the message of topic "+other, 1, func() int {
				return publisher.publishedTo(other)
			}, testutil.Every(10*time.Millisecond))

			require.Less(t, time.Since(enqueuedAt), time.Second)
			time.Sleep(500 * time.Millisecond)
		}
	})
}

// twoQueuePublisher routes a topic to two queues, as a hash exchange might. The first 900 messages go to the first queue.
type twoQueuePublisher struct{ *limitedPublisher }

func (h twoQueuePublisher) PublishEach(topic string, messages ...*message.Message) []error {
	errs := make([]error, len(messages))
	for i, msg := range messages {
		n, _ := strconv.Atoi(strings.TrimPrefix(msg.UUID, topic))
		queue := "second"
		if n < 900 {
			queue = "first"
		}
		errs[i] = h.limitedPublisher.PublishEach(queue, msg)[0]
	}
	return errs
}

// C6: a full queue does not block later messages of the same topic that go to another queue.
func TestC6_OneOfTwoQueuesIsFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		publisher := twoQueuePublisher{newLimitedPublisher()}
		publisher.setRoom("second", 1000)
		enqueue, stop := startForwarding(t, publisher, outboxstore.ForwarderConfig{})
		defer stop()

		enqueue(backlog{topic: "t", messages: 1000})

		testutil.EventuallyEqual(t, "the messages of the second queue", 100, func() int {
			return publisher.publishedTo("second")
		}, testutil.Within(15*time.Minute), testutil.Every(time.Second))
	})
}

// singleOutPublisher routes one message of a topic to the queue "last", and all others to the queue "full".
type singleOutPublisher struct {
	message.Publisher
	uuid string
}

func (l singleOutPublisher) Publish(_ string, messages ...*message.Message) error {
	if messages[0].UUID == l.uuid {
		return l.Publisher.Publish("last", messages...)
	}
	return l.Publisher.Publish("full", messages...)
}

// C6: the same refused messages do not probe a busy topic forever.
func TestC6_WaitingRowsTakeTurns(t *testing.T) {
	for _, minRetry := range []time.Duration{100 * time.Millisecond, 5 * time.Second} {
		t.Run(minRetry.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const rows, maxRetry = 20, time.Minute
				queues := newLimitedPublisher()
				publisher := singleOutPublisher{Publisher: queues, uuid: "t19"}
				enqueue, stop := startForwarding(t, publisher, outboxstore.ForwarderConfig{
					Workers:  1,
					MinRetry: minRetry,
					MaxRetry: maxRetry,
					MaxPause: maxRetry,
				})
				defer stop()

				enqueue(backlog{topic: "t", messages: rows})
				time.Sleep(2 * rows * maxRetry) // every row is refused, so the last needs a second turn
				queues.setRoom("last", 1)
				time.Sleep(2 * rows * maxRetry)

				assert.Equal(t, 1, queues.publishedTo("last"))
			})
		})
	}
}

// C6: a scheduled job has a new forwarder in every run, which does not remember the refused messages.
func TestC6_C10_WaitingRowsTakeTurnsAcrossForwarders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		source := outboxstore.New(work)
		for i := range 10 {
			require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
				_, err := source.Append(ctx, newEnvelope("t", strconv.Itoa(i)))
				return err
			}))
		}

		queues := newLimitedPublisher()
		queues.setRoom("last", 1)
		publisher := singleOutPublisher{Publisher: queues, uuid: "9"}
		published := 0
		for run := 0; run < 1000 && published == 0; run++ { // the order is random, and about ten runs suffice
			forwarder, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{})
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
		publisher := newLimitedPublisher()
		enqueue, stop := startForwarding(t, publisher, outboxstore.ForwarderConfig{
			Poll:     5 * time.Second,
			MinRetry: time.Second,
			MaxRetry: time.Hour,
			MaxPause: time.Hour,
		})
		defer stop()

		enqueue(backlog{topic: "t", orderingKey: "k", messages: 2})
		time.Sleep(20 * time.Minute)
		publisher.setRoom("t", 1)

		testutil.EventuallyEqual(t, "the first message", 1, func() int {
			return publisher.publishedTo("t")
		}, testutil.Within(2*time.Hour), testutil.Every(time.Second))

		time.Sleep(5 * time.Second)
		publisher.setRoom("t", 1)
		time.Sleep(time.Minute)

		assert.Equal(t, 2, publisher.publishedTo("t"))
	})
}
