package control_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
)

func awaitPublished(t *testing.T, b *fake.Publisher, n int) {
	t.Helper()
	testutil.EventuallyNoError(t, "the published messages", func() error { return atLeast(n, b.Count()) })
}

// topicGroupBroker makes the forwarder publish in groups.
type topicGroupBroker struct{ *fake.Publisher }

func (b topicGroupBroker) PublishEach(topic string, messages ...*message.Message) (errs []error) {
	for _, msg := range messages {
		errs = append(errs, b.Publish(topic, msg))
	}
	return errs
}

// topicRun calls run in a goroutine until stop is called or the test ends.
func topicRun(t *testing.T, run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { assert.NoError(t, run(ctx)) })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

func topicForwarder(t *testing.T, source outboxstore.Source, to message.Publisher, cfg outboxstore.ForwarderConfig) *outboxstore.Forwarder {
	f, err := outboxstore.NewForwarder(source, to, cfg)
	require.NoError(t, err)
	return f
}

func topicAppend(t *testing.T, s stores, topic, key string, ids ...string) {
	var messages []*message.Message
	for _, id := range ids {
		messages = append(messages, message.NewMessage(id, nil))
		outboxstore.SetOrderingKey(messages[len(messages)-1], key)
	}
	require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error { return s.outbox.Stage(ctx, topic, messages...) }))
}

func topicIDs(prefix string, n int) (ids []string) {
	for i := range n {
		ids = append(ids, fmt.Sprint(prefix, i))
	}
	return ids
}

func topicPause(t *testing.T, s stores, name string) {
	_, err := s.outbox.Pause(t.Context(), inbox.Pause{Name: name})
	require.NoError(t, err)
}

func topicResume(t *testing.T, s stores, name string) {
	_, err := s.outbox.Resume(t.Context(), name)
	require.NoError(t, err)
}

func topicPending(t *testing.T, s stores) []outboxstore.Row {
	rows, err := s.outbox.(interface {
		List(context.Context, outboxstore.Filter) ([]outboxstore.Row, error)
	}).List(t.Context(), outboxstore.Filter{State: outboxstore.Pending, Limit: outboxstore.MaxPage})
	require.NoError(t, err)
	return rows
}

// topicOpaque hides every method that Source lacks, and its mutex rules out unwrapping.
type topicOpaque struct {
	outboxstore.Source
	_ sync.Mutex
}

func TestF2_RunOnceSkipsPausedTopics(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		topicAppend(t, s, "orders.eu", "", topicIDs("order", 30)...)
		topicPause(t, s, "orders.*")

		for i, source := range []outboxstore.Source{s.outbox, &topicOpaque{Source: s.outbox}} {
			topicAppend(t, s, "mail", "", fmt.Sprint(i))
			broker := &fake.Publisher{}
			_, err := topicForwarder(t, source, broker, outboxstore.ForwarderConfig{Batch: 5}).RunOnce(t.Context())
			require.NoError(t, err)
			require.Equal(t, []string{fmt.Sprint(i)}, broker.IDs(), "the first claim must pass the paused backlog")
		}

		f := topicForwarder(t, &topicOpaque{Source: s.outbox}, &fake.Publisher{}, outboxstore.ForwarderConfig{})
		topicAppend(t, s, "mail", "", "last")
		topicPause(t, s, "*")

		for _, step := range []struct {
			published int
			resume    string
		}{{0, "*"}, {1, "orders.eu"}, {0, "orders.*"}, {30, "none"}} {
			n, err := f.RunOnce(t.Context())
			require.NoError(t, err)
			require.Equal(t, step.published, n)
			topicResume(t, s, step.resume)
		}
	})
}

func TestF2_ClaimedRowsAreReleasedWithoutAnAttempt(t *testing.T) {
	onSQL(t, func(t *testing.T, s stores) {
		topicAppend(t, s, "mail", "k", "first")
		topicAppend(t, s, "orders", "k", "paused")
		topicAppend(t, s, "mail", "k", "behind")
		topicAppend(t, s, "orders", "", "unkeyed")
		publishing := make(chan struct{})
		proceed := make(chan struct{})
		log := testlog.New()

		var calls atomic.Int32
		broker := &fake.Publisher{Before: func(*message.Message) error {
			if calls.Add(1) > 1 {
				return nil
			}

			close(publishing)
			select {
			case <-proceed:
			case <-t.Context().Done():
			}

			return outboxstore.Rejected(errors.New("rejected")) // releases the rest of the key again
		}}

		stop := topicRun(t, topicForwarder(t, s.outbox, broker, outboxstore.ForwarderConfig{
			Workers: 1, Poll: time.Hour, MinRetry: time.Hour, MaxRetry: time.Hour, MaxRejections: 1, Logger: log,
		}).Run)
		<-publishing
		topicPause(t, s, "orders")
		testutil.EventuallyEqual(t, "the release of the claimed rows", 3, func() int {
			return len(topicPending(t, s))
		})

		for _, row := range topicPending(t, s) {
			require.Zero(t, row.Attempt+row.Rejections, row.Envelope.Message.UUID)
		}

		close(proceed)
		topicAppend(t, s, "mail", "", "other")
		awaitPublished(t, broker, 1)
		require.Equal(t, []string{"other"}, broker.IDs())

		topicResume(t, s, "orders")
		awaitPublished(t, broker, 4)
		stop()
		require.Equal(t, []string{"other", "paused", "behind"}, slices.DeleteFunc(broker.IDs(), func(id string) bool { return id == "unkeyed" }))
		require.Equal(t, 1, log.Count("info", "outbox_topic_paused"), log)
		require.Equal(t, 1, log.Count("info", "outbox_topic_resumed"), log)
		require.False(t, log.Has("error", "lease"), log)
	})
}

// topicRemote reports pauses that another process has stored, so they do not expire this process's
// caches.
type topicRemote struct {
	outboxstore.Source
	paused, failing atomic.Bool
	queries         atomic.Int32
	latency         time.Duration
}

func (r *topicRemote) Pauses(context.Context) ([]inbox.Pause, error) {
	r.queries.Add(1)
	time.Sleep(r.latency)

	switch {
	case r.failing.Load():
		return nil, errors.New("connection refused")
	case r.paused.Load():
		return []inbox.Pause{{Name: "orders"}}, nil
	}

	return nil, nil
}

func TestF2_PauseAndResumeTakeEffectWithinFiveSeconds(t *testing.T) {
	for _, name := range []string{"single", "groups", "unreadable"} {
		t.Run(name, func(t *testing.T) {
			onFakeClock(t, func(t *testing.T, s stores) {
				const total = 600
				topicAppend(t, s, "orders", "", topicIDs("order", total)...)
				source := &topicRemote{Source: s.outbox}

				broker := &fake.Publisher{Before: func(*message.Message) error { time.Sleep(30 * time.Millisecond); return nil }}
				var publisher message.Publisher = broker
				if name == "groups" {
					publisher = topicGroupBroker{broker}
				}

				topicRun(t, topicForwarder(t, source, publisher, outboxstore.ForwarderConfig{Workers: 1, Poll: time.Hour, Batch: 400}).Run)
				time.Sleep(time.Second)
				source.paused.Store(true)
				source.failing.Store(name == "unreadable")
				time.Sleep(5 * time.Second)
				published := broker.Count()

				time.Sleep(time.Minute)
				require.Len(t, broker.Messages(), published)
				require.Len(t, topicPending(t, s), total-published)

				source.paused.Store(false)
				source.failing.Store(false)
				time.Sleep(5*time.Second + 50*time.Millisecond)
				require.Greater(t, broker.Count(), published)

				awaitPublished(t, broker, total)
				require.ElementsMatch(t, topicIDs("order", total), broker.IDs())
				require.Less(t, source.queries.Load(), int32(total/5))
			})
		})
	}
}

func TestF2_SlowPauseQueryIsNotRepeatedForEachMessage(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		topicAppend(t, s, "orders", "", topicIDs("order", 20)...)
		source := &topicRemote{Source: s.outbox, latency: 3 * time.Second}
		n, err := topicForwarder(t, source, &fake.Publisher{}, outboxstore.ForwarderConfig{}).RunOnce(t.Context())
		require.NoError(t, err)
		require.Equal(t, 20, n)
		require.EqualValues(t, 1, source.queries.Load())
	})
}

func TestF2_RoutesObeyPausesAndTheGaugeShowsThem(t *testing.T) {
	onFakeClock(t, func(t *testing.T, s stores) {
		broker := &fake.Publisher{}
		reader := sdkmetric.NewManualReader()
		topicPause(t, s, "orders.eu")

		for _, topic := range []string{"orders.eu", "orders.us", "mail"} {
			topicAppend(t, s, topic, "", topic)
		}

		r, err := router.New(router.Config{
			Outbox: s.outbox, Publisher: broker, Routes: []router.Route{{Topics: []string{"orders.*"}, Publisher: broker}},
			MeterProvider: sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader)),
		}, nil)
		require.NoError(t, err)

		stop := runUntilCanceled(t, r)
		time.Sleep(time.Minute)
		require.ElementsMatch(t, []string{"orders.us", "mail"}, broker.IDs())

		var data metricdata.ResourceMetrics
		require.NoError(t, reader.Collect(t.Context(), &data))

		paused := map[string]int64{}
		for _, m := range data.ScopeMetrics[0].Metrics {
			if m.Name == "watermill_inbox.outbox.paused" {
				for _, point := range m.Data.(metricdata.Gauge[int64]).DataPoints {
					topic, _ := point.Attributes.Value("topic")
					paused[topic.AsString()] = point.Value
				}
			}
		}

		require.Equal(t, map[string]int64{"orders.eu": 1}, paused)
		began := time.Now() // the clock is fake
		stop()
		require.Less(t, time.Since(began), time.Second, "shutdown must not wait for paused rows")
	})
}
