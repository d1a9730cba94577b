package outboxstore_test

import (
	"context"
	"database/sql"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// gaugedPublisher is a publisher that counts its concurrent calls.
type gaugedPublisher struct {
	call func(*message.Message) error

	mu      sync.Mutex
	running int
	counts  callCounts
}

func (g *gaugedPublisher) Close() error { return nil }

func (g *gaugedPublisher) Publish(_ string, messages ...*message.Message) error {
	g.mu.Lock()
	g.running++
	g.counts.peak = max(g.counts.peak, g.running)
	g.mu.Unlock()

	err := g.call(messages[0])
	g.mu.Lock()
	defer g.mu.Unlock()

	g.running--
	if err == nil {
		g.counts.published++
	} else {
		g.counts.failed++
	}

	return err
}

// callCounts describes the calls of a period.
type callCounts struct{ peak, published, failed int }

// takeCounts returns the counts since its last call.
func (g *gaugedPublisher) takeCounts() callCounts {
	g.mu.Lock()
	defer g.mu.Unlock()

	counts := g.counts
	g.counts = callCounts{}
	return counts
}

func distantBroker(*message.Message) error {
	time.Sleep(10 * time.Millisecond)
	return nil
}

// workload describes a backlog and its forwarder. Zero means no ordering keys, and the default number of workers.
type workload struct{ messages, orderingKeys, workers int }

// forwardBacklog forwards a backlog until the test ends.
func forwardBacklog(t *testing.T, publisher message.Publisher, load workload) {
	store := newStore(t)
	envelopes := make([]outboxstore.Envelope, load.messages)
	for i := range envelopes {
		envelopes[i] = outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(strconv.Itoa(i), nil)}
		if load.orderingKeys > 0 {
			envelopes[i].OrderingKey = strconv.Itoa(i % load.orderingKeys)
		}
	}

	_, err := store.AppendOwn(t.Context(), envelopes...)
	require.NoError(t, err)

	f, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{Workers: load.workers})
	require.NoError(t, err)

	t.Cleanup(runForwarder(t, f))
}

func TestC5_DefaultWorkersSuitThePublisher(t *testing.T) {
	type withPool struct {
		*gaugedPublisher
		db *sql.DB
	}

	type withInbox struct {
		*gaugedPublisher
		inbox any
	}

	type decorated struct{ message.Publisher }

	inbox, err := inboxstore.NewPublisher(inboxstore.New(testdb.New(t).Work), inboxstore.PublisherConfig{})
	require.NoError(t, err)

	plain := func(g *gaugedPublisher) message.Publisher { return g }
	for name, c := range map[string]struct {
		wrap                func(*gaugedPublisher) message.Publisher
		workers, keys, want int
	}{
		"broker":        {wrap: plain, want: 64},
		"ordering keys": {wrap: plain, keys: 100, want: 64},
		"8 workers":     {wrap: plain, workers: 8, want: 8},
		"100 workers":   {wrap: plain, workers: 100, want: 100},
		"wrapped pool": {
			wrap: func(g *gaugedPublisher) message.Publisher {
				return decorated{&withPool{gaugedPublisher: g, db: new(sql.DB)}}
			},
			want: 8,
		},
		"durable inbox": {
			wrap: func(g *gaugedPublisher) message.Publisher { return withInbox{gaugedPublisher: g, inbox: inbox} },
			want: 8,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &gaugedPublisher{call: distantBroker}

				forwardBacklog(t, c.wrap(g), workload{messages: 300, orderingKeys: c.keys, workers: c.workers})
				time.Sleep(time.Second)

				counts := g.takeCounts()
				require.Equal(t, 300, counts.published)
				require.Equal(t, c.want, counts.peak)
			})
		})
	}
}

func TestC5_DefaultWorkersDoNotTimeOutASerialPublisher(t *testing.T) {
	for _, each := range []time.Duration{100 * time.Millisecond, 900 * time.Millisecond, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			turn := make(chan struct{}, 1)
			g := &gaugedPublisher{call: func(msg *message.Message) error {
				turn <- struct{}{}
				defer func() { <-turn }()
				time.Sleep(each)
				return context.Cause(msg.Context())
			}}

			forwardBacklog(t, g, workload{messages: 100})
			time.Sleep(101 * each)

			counts := g.takeCounts()
			require.Equal(t, 100, counts.published, each)
			require.Zero(t, counts.failed, each)
		})
	}
}

func TestC6_DefaultWorkersShrinkDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		g := &gaugedPublisher{call: func(msg *message.Message) error {
			since := time.Since(start)
			duringOutage := since > 50*time.Millisecond && since < 10*time.Second
			if distantBroker(msg) == nil && duringOutage {
				return errors.New("connection refused")
			}
			return nil
		}}

		forwardBacklog(t, g, workload{messages: 600})
		time.Sleep(500 * time.Millisecond)
		before := g.takeCounts()
		require.Equal(t, 64, before.peak)

		time.Sleep(9 * time.Second)
		during := g.takeCounts()
		require.Positive(t, during.failed)
		require.LessOrEqual(t, during.peak, 8)

		time.Sleep(time.Minute)
		after := g.takeCounts()
		require.Greater(t, after.peak, 8)
		require.Equal(t, 600, before.published+after.published)
	})
}

func TestC6_DefaultWorkersRarelyExceedTheLimitOfADestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := make(chan struct{}, 10)
		g := &gaugedPublisher{call: func(msg *message.Message) error {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
				return distantBroker(msg)
			default:
				return outboxstore.Rejected(errors.New("too many concurrent requests"))
			}
		}}

		forwardBacklog(t, g, workload{messages: 600})
		time.Sleep(time.Minute)

		counts := g.takeCounts()
		require.Less(t, counts.failed, 20)
		require.Equal(t, 600, counts.published)
	})
}
