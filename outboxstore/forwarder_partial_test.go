package outboxstore_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
)

var errPartition = errors.New("not enough replicas")

// partialOutage is an outbox with a publisher that fails the messages whose ID starts with "bad".
// Its tests use synctest, so their durations are simulated.
type partialOutage struct {
	t         *testing.T
	store     *outboxstore.Store
	publisher message.Publisher // used by run

	mu       sync.Mutex
	err      error // nil after the outage
	failures int
	bad      []string // IDs of the published "bad" messages, in order
	added    int
	waiting  map[string]time.Time // when each unpublished healthy message was added
	slowest  time.Duration        // longest wait of a healthy message
}

func newPartialOutage(t *testing.T, err error) *partialOutage {
	o := &partialOutage{t: t, store: newStore(t), err: err, waiting: map[string]time.Time{}}
	o.publisher = o
	return o
}

func (o *partialOutage) Publish(_ string, messages ...*message.Message) error {
	id := messages[0].UUID
	o.mu.Lock()
	err := o.err
	switch {
	case !strings.HasPrefix(id, "bad"):
		err = nil
		o.slowest = max(o.slowest, time.Since(o.waiting[id]))
		delete(o.waiting, id)
	case err == nil:
		o.bad = append(o.bad, id)
	default:
		o.failures++
	}
	o.mu.Unlock()

	if err != nil {
		time.Sleep(300 * time.Millisecond) // the client's own retries
	}

	return err
}

func (o *partialOutage) Close() error { return nil }

func (o *partialOutage) run(cfg outboxstore.ForwarderConfig) (stop func()) {
	forwarder, err := outboxstore.NewForwarder(o.store, o.publisher, cfg)
	require.NoError(o.t, err)
	return runForwarder(o.t, forwarder)
}

// add adds messages with an ordering key, which may be empty.
func (o *partialOutage) add(topic, key string, ids ...string) {
	var envelopes []outboxstore.Envelope
	for _, id := range ids {
		envelope := newEnvelope(topic, id)
		envelope.OrderingKey = key
		envelopes = append(envelopes, envelope)
	}

	_, err := o.store.AppendOwn(o.t.Context(), envelopes...)
	require.NoError(o.t, err)
}

// addBad adds n failing messages without an ordering key to the topic "orders".
func (o *partialOutage) addBad(n int) {
	ids := make([]string, n)
	for i := range ids {
		o.added++
		ids[i] = "bad" + strconv.Itoa(o.added)
	}
	o.add("orders", "", ids...)
}

// traffic is a series of healthy messages.
type traffic struct {
	topic          string
	every, lasting time.Duration
}

// send adds the messages of a series, and returns at its end.
func (o *partialOutage) send(series traffic) {
	for range series.lasting / series.every {
		o.added++
		id := "good" + strconv.Itoa(o.added)

		o.mu.Lock()
		o.waiting[id] = time.Now()
		o.mu.Unlock()

		o.add(series.topic, "", id)
		time.Sleep(series.every)
	}
}

func (o *partialOutage) endOutage() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = nil
}

// publishedBad returns the IDs of the published "bad" messages, in order.
func (o *partialOutage) publishedBad() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bad
}

func (o *partialOutage) failedCalls() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.failures
}

// longestHealthyWait returns the longest time that a healthy message has waited, or is still waiting.
func (o *partialOutage) longestHealthyWait() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()

	longest := o.slowest
	for _, added := range o.waiting {
		longest = max(longest, time.Since(added))
	}
	return longest
}

func (o *partialOutage) dead() []outboxstore.Row {
	rows, err := o.store.List(o.t.Context(), outboxstore.Filter{State: outboxstore.Dead})
	require.NoError(o.t, err)
	return rows
}

func TestC6_C7_PartialOutageKeepsTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newPartialOutage(t, errPartition)
		o.add("orders", "a", "bad-created", "bad-paid", "bad-shipped")

		for range 2 { // the count continues after a restart
			stop := o.run(outboxstore.ForwarderConfig{Poll: 5 * time.Second})
			o.send(traffic{topic: "orders", every: 10 * time.Second, lasting: 10 * time.Minute})
			stop()
		}

		defer o.run(outboxstore.ForwarderConfig{})()
		o.endOutage()
		time.Sleep(35 * time.Second)

		assert.Equal(t, []string{"bad-created", "bad-paid", "bad-shipped"}, o.publishedBad())
		assert.Empty(t, o.dead())
		assert.Less(t, o.longestHealthyWait(), time.Second)
	})
}

func TestC6_LimitDependsOnTheErrorClass(t *testing.T) {
	for name, c := range map[string]struct {
		err        error
		cfg        outboxstore.ForwarderConfig
		rejections int
		from, to   time.Duration // when the row becomes dead
	}{
		"unclassified": {
			err:        errPartition,
			cfg:        outboxstore.ForwarderConfig{},
			rejections: 360,
			from:       150 * time.Minute,
			to:         200 * time.Minute,
		},
		"longer backoff": {
			err:        errPartition,
			cfg:        outboxstore.ForwarderConfig{MaxPause: time.Hour},
			rejections: 36,
			from:       2 * time.Hour,
			to:         200 * time.Minute,
		},
		"explicit limit": {
			err:        errPartition,
			cfg:        outboxstore.ForwarderConfig{MaxRejections: 5},
			rejections: 5,
			from:       time.Minute,
			to:         2 * time.Minute,
		},
		"explicit backoff": {
			err:        errPartition,
			cfg:        outboxstore.ForwarderConfig{MaxRejections: 10},
			rejections: 10,
			from:       15 * time.Minute,
			to:         25 * time.Minute,
		},
		"rejected": {
			err:        outboxstore.Rejected(errPartition),
			cfg:        outboxstore.ForwarderConfig{},
			rejections: 5,
			from:       time.Minute,
			to:         2 * time.Minute,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newPartialOutage(t, c.err)
				began := time.Now()

				// The healthy messages are claimed together with each retry, so every failure counts.
				forwarder, err := outboxstore.NewForwarder(o.store, o, c.cfg)
				require.NoError(t, err)
				o.addBad(1)

				for len(o.dead()) == 0 && time.Since(began) < c.to {
					rows, err := o.store.List(t.Context(), outboxstore.Filter{Limit: 1})
					require.NoError(t, err)
					time.Sleep(time.Until(rows[0].Envelope.DueAt))

					o.send(traffic{topic: "orders", every: time.Millisecond, lasting: time.Millisecond})
					_, err = forwarder.RunOnce(t.Context())
					require.NoError(t, err)
				}

				dead := o.dead()
				require.Len(t, dead, 1)
				assert.Equal(t, c.rejections, dead[0].Rejections)
				assert.Equal(t, errPartition.Error(), dead[0].LastError)
				assert.WithinRange(t, dead[0].FinishedAt, began.Add(c.from), began.Add(c.to))
			})
		})
	}
}

// Failing rows accumulate, because they no longer become dead quickly.
func TestC6_FailingBacklogDoesNotDelayHealthyMessages(t *testing.T) {
	testutil.Extended(t) // the backlog costs seconds of SQL

	for _, c := range []struct {
		healthy       string // topic
		interval      time.Duration
		burst, bursts int
	}{
		{healthy: "audit", interval: 5 * time.Second, burst: 1000, bursts: 1},
		{healthy: "orders", interval: time.Second, burst: 20, bursts: 30},
		{healthy: "audit", interval: 10 * time.Minute, burst: 100, bursts: 1},
	} {
		t.Run(fmt.Sprint(c.healthy, " every ", c.interval), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := newPartialOutage(t, errPartition)
				stop := o.run(outboxstore.ForwarderConfig{})
				o.send(traffic{topic: c.healthy, every: c.interval, lasting: c.interval})

				for range c.bursts {
					o.addBad(c.burst)
					time.Sleep(min(c.interval/10, time.Minute))
					o.send(traffic{topic: c.healthy, every: c.interval, lasting: 3 * c.interval})
				}

				stop()
				defer o.run(outboxstore.ForwarderConfig{})()

				o.send(traffic{topic: c.healthy, every: c.interval, lasting: max(2*time.Minute, c.interval)})
				assert.Less(t, o.longestHealthyWait(), 5*time.Second)

				o.endOutage()
				time.Sleep(70 * time.Second)
				assert.Len(t, o.publishedBad(), c.burst*c.bursts)
			})
		})
	}
}

func TestC6_UnclassifiedOutageBacksOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newPartialOutage(t, errPartition)
		defer o.run(outboxstore.ForwarderConfig{})()

		o.addBad(100)
		time.Sleep(2 * time.Minute)

		before := o.failedCalls()
		time.Sleep(10 * time.Minute)
		assert.Less(t, o.failedCalls()-before, 600, "less than one call per second")

		o.endOutage()
		time.Sleep(70 * time.Second)
		assert.Len(t, o.publishedBad(), 100)
	})
}

func TestC6_BusyTopicResumesSoon(t *testing.T) {
	for _, outage := range []time.Duration{190 * time.Second, 6 * time.Minute, 20 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			o := newPartialOutage(t, outboxstore.Busy(errPartition))
			defer o.run(outboxstore.ForwarderConfig{})()

			o.addBad(20)
			time.Sleep(outage)

			o.endOutage()
			time.Sleep(45 * time.Second)
			assert.Len(t, o.publishedBad(), 20, "after an outage of %s", outage)
		})
	}
}

func TestC15_UnavailablePartitionKeepsItsOrderWhileOthersContinue(t *testing.T) {
	for _, keys := range []int{1, 60} {
		t.Run(fmt.Sprint(keys, " keys"), func(t *testing.T) {
			if keys > 1 {
				testutil.Extended(t) // the backlog costs seconds of SQL
			}

			synctest.Test(t, func(t *testing.T) {
				o := newPartialOutage(t, outboxstore.Busy(delivery.ErrPartitionUnavailable))
				cfg := outboxstore.ForwarderConfig{MaxRejections: 1}

				for key := range keys {
					o.add("orders", strconv.Itoa(key), fmt.Sprint("bad", key, "/1"), fmt.Sprint("bad", key, "/2"))
				}

				stop := o.run(cfg)
				o.send(traffic{topic: "orders", every: time.Second, lasting: 2 * time.Minute})
				stop()
				defer o.run(cfg)()

				o.send(traffic{topic: "orders", every: time.Second, lasting: 2 * time.Minute})
				assert.Less(t, o.longestHealthyWait(), 5*time.Second)

				o.endOutage()
				time.Sleep(70 * time.Second)
				assert.Empty(t, o.dead())

				order := map[string]string{}
				for _, id := range o.publishedBad() {
					key, n, _ := strings.Cut(id, "/")
					order[key] += n
				}

				require.Len(t, order, keys)
				for key, got := range order {
					assert.Equal(t, "12", got, key)
				}
			})
		})
	}
}
