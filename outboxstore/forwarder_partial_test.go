package outboxstore_test

import (
	"context"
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

	"github.com/watermill-inbox/watermill-inbox/internal/consume/delivery"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var errPartition = errors.New("not enough replicas")

// partialOutage is an outbox with a publisher that fails the messages whose ID starts with "bad".
// Its tests use synctest, so their durations are simulated.
type partialOutage struct {
	t         *testing.T
	store     *outboxstore.Memory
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
	o := &partialOutage{t: t, store: outboxstore.NewMemory(uow.NewMemory()), err: err, waiting: map[string]time.Time{}}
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
	ctx, cancel := context.WithCancel(o.t.Context())
	done := make(chan error)
	go func() { done <- forwarder.Run(ctx) }()

	return func() {
		cancel()
		require.NoError(o.t, <-done)
	}
}

func (o *partialOutage) add(topic, key string, ids ...string) {
	var envelopes []outboxstore.Envelope
	for _, id := range ids {
		envelopes = append(envelopes, outboxstore.Envelope{Topic: topic, OrderingKey: key, Message: message.NewMessage(id, nil)})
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

// traffic adds a healthy message to topic at each interval, for the duration d.
func (o *partialOutage) traffic(topic string, interval, d time.Duration) {
	for range d / interval {
		o.added++
		id := "good" + strconv.Itoa(o.added)

		o.mu.Lock()
		o.waiting[id] = time.Now()
		o.mu.Unlock()

		o.add(topic, "", id)
		time.Sleep(interval)
	}
}

func (o *partialOutage) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.err = nil
}

// observe returns the published "bad" messages, the number of failed publish calls, and the longest
// wait of a healthy message.
func (o *partialOutage) observe() (bad []string, failures int, slowest time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	slowest = o.slowest
	for _, added := range o.waiting {
		slowest = max(slowest, time.Since(added))
	}
	return o.bad, o.failures, slowest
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
			o.traffic("orders", 10*time.Second, time.Hour)
			stop()
		}

		defer o.run(outboxstore.ForwarderConfig{})()
		o.end()
		time.Sleep(35 * time.Second)
		bad, _, slowest := o.observe()
		assert.Equal(t, []string{"bad-created", "bad-paid", "bad-shipped"}, bad)
		assert.Empty(t, o.dead())
		assert.Less(t, slowest, time.Second)
	})
}

func TestC6_LimitDependsOnTheErrorClass(t *testing.T) {
	for name, c := range map[string]struct {
		err        error
		cfg        outboxstore.ForwarderConfig
		rejections int
		from, to   time.Duration // when the row becomes dead
	}{
		"unclassified":     {errPartition, outboxstore.ForwarderConfig{}, 360, 150 * time.Minute, 200 * time.Minute},
		"longer backoff":   {errPartition, outboxstore.ForwarderConfig{MaxPause: time.Hour}, 36, 2 * time.Hour, 200 * time.Minute},
		"explicit limit":   {errPartition, outboxstore.ForwarderConfig{MaxRejections: 5}, 5, time.Minute, 2 * time.Minute},
		"explicit backoff": {errPartition, outboxstore.ForwarderConfig{MaxRejections: 10}, 10, 15 * time.Minute, 25 * time.Minute},
		"rejected":         {outboxstore.Rejected(errPartition), outboxstore.ForwarderConfig{}, 5, time.Minute, 2 * time.Minute},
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
					o.traffic("orders", time.Millisecond, time.Millisecond)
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
				o.traffic(c.healthy, c.interval, c.interval)

				for range c.bursts {
					o.addBad(c.burst)
					time.Sleep(min(c.interval/10, time.Minute))
					o.traffic(c.healthy, c.interval, 3*c.interval)
				}

				stop()
				defer o.run(outboxstore.ForwarderConfig{})()

				o.traffic(c.healthy, c.interval, max(2*time.Minute, c.interval))
				_, _, slowest := o.observe()
				assert.Less(t, slowest, 5*time.Second)

				o.end()
				time.Sleep(70 * time.Second)
				bad, _, _ := o.observe()
				assert.Len(t, bad, c.burst*c.bursts)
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
		_, before, _ := o.observe()
		time.Sleep(10 * time.Minute)

		_, after, _ := o.observe()
		assert.Less(t, after-before, 600, "less than one call per second")

		o.end()
		time.Sleep(70 * time.Second)
		bad, _, _ := o.observe()
		assert.Len(t, bad, 100)
	})
}

func TestC6_BusyTopicResumesSoon(t *testing.T) {
	for _, outage := range []time.Duration{190 * time.Second, 6 * time.Minute, 20 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			o := newPartialOutage(t, outboxstore.Busy(errPartition))
			defer o.run(outboxstore.ForwarderConfig{})()
			o.addBad(20)
			time.Sleep(outage)
			o.end()
			time.Sleep(45 * time.Second)
			bad, _, _ := o.observe()
			assert.Len(t, bad, 20, "after an outage of %s", outage)
		})
	}
}

func TestC15_UnavailablePartitionKeepsItsOrderWhileOthersContinue(t *testing.T) {
	for _, keys := range []int{1, 60} {
		synctest.Test(t, func(t *testing.T) {
			o := newPartialOutage(t, outboxstore.Busy(delivery.ErrPartitionUnavailable))
			cfg := outboxstore.ForwarderConfig{MaxRejections: 1}

			for key := range keys {
				o.add("orders", strconv.Itoa(key), fmt.Sprint("bad", key, "/1"), fmt.Sprint("bad", key, "/2"))
			}

			stop := o.run(cfg)
			o.traffic("orders", time.Second, 2*time.Minute)
			stop()
			defer o.run(cfg)()

			o.traffic("orders", time.Second, 2*time.Minute)
			_, _, slowest := o.observe()
			assert.Less(t, slowest, 5*time.Second)

			o.end()
			time.Sleep(70 * time.Second)
			bad, _, _ := o.observe()
			assert.Empty(t, o.dead())

			order := map[string]string{}
			for _, id := range bad {
				key, n, _ := strings.Cut(id, "/")
				order[key] += n
			}

			require.Len(t, order, keys)
			for key, got := range order {
				assert.Equal(t, "12", got, key)
			}
		})
	}
}
