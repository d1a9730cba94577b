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
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// gauged is a publisher that counts its concurrent calls.
type gauged struct {
	call func(*message.Message) error

	mu                             sync.Mutex
	calls, peak, published, failed int
}

func (g *gauged) Close() error { return nil }

func (g *gauged) Publish(_ string, messages ...*message.Message) error {
	g.mu.Lock()
	g.calls++
	g.peak = max(g.peak, g.calls)
	g.mu.Unlock()

	err := g.call(messages[0])
	g.mu.Lock()
	defer g.mu.Unlock()

	g.calls--
	if err == nil {
		g.published++
	} else {
		g.failed++
	}

	return err
}

// take returns the counts since the last call.
func (g *gauged) take() (peak, published, failed int) {
	g.mu.Lock()
	defer g.mu.Unlock()

	peak = g.peak
	published = g.published
	failed = g.failed
	g.peak = 0
	g.published = 0
	g.failed = 0

	return peak, published, failed
}

func distantBroker(*message.Message) error {
	time.Sleep(10 * time.Millisecond)
	return nil
}

// forwardBacklog forwards n messages with the given number of ordering keys until the test ends.
func forwardBacklog(t *testing.T, publisher message.Publisher, workers, n, keys int) {
	store := outboxstore.NewMemory(uow.NewMemory())
	envelopes := make([]outboxstore.Envelope, n)
	for i := range envelopes {
		envelopes[i] = outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(strconv.Itoa(i), nil)}
		if keys > 0 {
			envelopes[i].OrderingKey = strconv.Itoa(i % keys)
		}
	}

	_, err := store.AppendOwn(t.Context(), envelopes...)
	require.NoError(t, err)
	f, err := outboxstore.NewForwarder(store, publisher, outboxstore.ForwarderConfig{Workers: workers})
	require.NoError(t, err)

	done := make(chan error)
	go func() { done <- f.Run(t.Context()) }()
	t.Cleanup(func() { require.NoError(t, <-done) })
}

func TestC5_DefaultWorkersSuitThePublisher(t *testing.T) {
	type withPool struct {
		*gauged
		db *sql.DB
	}

	type withInbox struct {
		*gauged
		inbox any
	}

	type decorated struct{ message.Publisher }
	inbox, err := inboxstore.NewPublisher(inboxstore.NewMemory(uow.NewMemory()), inboxstore.PublisherConfig{})
	require.NoError(t, err)

	plain := func(g *gauged) message.Publisher { return g }
	for name, c := range map[string]struct {
		wrap                func(*gauged) message.Publisher
		workers, keys, want int
	}{
		"broker":        {wrap: plain, want: 64},
		"ordering keys": {wrap: plain, keys: 100, want: 64},
		"8 workers":     {wrap: plain, workers: 8, want: 8},
		"100 workers":   {wrap: plain, workers: 100, want: 100},
		"wrapped pool":  {wrap: func(g *gauged) message.Publisher { return decorated{&withPool{g, new(sql.DB)}} }, want: 8},
		"durable inbox": {wrap: func(g *gauged) message.Publisher { return withInbox{g, inbox} }, want: 8},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g := &gauged{call: distantBroker}
				forwardBacklog(t, c.wrap(g), c.workers, 300, c.keys)
				time.Sleep(time.Second)
				peak, published, _ := g.take()
				require.Equal(t, 300, published)
				require.Equal(t, c.want, peak)
			})
		})
	}
}

func TestC5_DefaultWorkersDoNotTimeOutASerialPublisher(t *testing.T) {
	for _, each := range []time.Duration{100 * time.Millisecond, 900 * time.Millisecond, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			turn := make(chan struct{}, 1)
			g := &gauged{call: func(msg *message.Message) error {
				turn <- struct{}{}
				defer func() { <-turn }()
				time.Sleep(each)
				return context.Cause(msg.Context())
			}}

			forwardBacklog(t, g, 0, 100, 0)
			time.Sleep(101 * each)
			_, published, failed := g.take()
			require.Equal(t, 100, published, each)
			require.Zero(t, failed, each)
		})
	}
}

func TestC6_DefaultWorkersShrinkDuringAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		g := &gauged{call: func(msg *message.Message) error {
			if since := time.Since(start); distantBroker(msg) == nil && since > 50*time.Millisecond && since < 10*time.Second {
				return errors.New("connection refused")
			}
			return nil
		}}
		forwardBacklog(t, g, 0, 600, 0)
		time.Sleep(500 * time.Millisecond)
		peak, before, _ := g.take()
		require.Equal(t, 64, peak)

		time.Sleep(9 * time.Second)
		peak, _, failed := g.take()
		require.Positive(t, failed)
		require.LessOrEqual(t, peak, 8)

		time.Sleep(time.Minute)
		peak, after, _ := g.take()
		require.Greater(t, peak, 8)
		require.Equal(t, 600, before+after)
	})
}

func TestC6_DefaultWorkersRarelyExceedTheLimitOfADestination(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := make(chan struct{}, 10)
		g := &gauged{call: func(msg *message.Message) error {
			select {
			case slots <- struct{}{}:
				defer func() { <-slots }()
				return distantBroker(msg)
			default:
				return outboxstore.Rejected(errors.New("too many concurrent requests"))
			}
		}}

		forwardBacklog(t, g, 0, 600, 0)
		time.Sleep(time.Minute)
		_, published, failed := g.take()
		require.Less(t, failed, 20)
		require.Equal(t, 600, published)
	})
}
