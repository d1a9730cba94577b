package outboxstore_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/testdb"
)

// hangingPublisher is a publisher that blocks on the message "hang" until release is closed.
type hangingPublisher struct {
	release chan struct{}
	got     chan string // the IDs of the other messages
}

func newHangingPublisher() hangingPublisher {
	return hangingPublisher{release: make(chan struct{}), got: make(chan string, 100)}
}

func (h hangingPublisher) Publish(_ string, messages ...*message.Message) error {
	if messages[0].UUID == "hang" {
		<-h.release
		return nil
	}
	h.got <- messages[0].UUID
	return nil
}

func (hangingPublisher) Close() error { return nil }

// claimCounter counts the claims of the row that hangs.
type claimCounter struct {
	*outboxstore.Store
	claims atomic.Int32
}

func (c *claimCounter) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	claimed, err := c.Store.Claim(ctx, r)
	for _, row := range claimed {
		if row.Envelope.Message.UUID == "hang" {
			c.claims.Add(1)
		}
	}
	return claimed, err
}

// awaitThirdClaim waits until the row that hangs has been claimed three times. Its timeout is shorter than the
// default lease, so that only the test's short lease can cause the claims.
func (c *claimCounter) awaitThirdClaim() error {
	return testutil.Poll("the third claim of the row that hangs", func() error {
		if claims := c.claims.Load(); claims < 3 {
			return fmt.Errorf("got %d claims", claims)
		}
		return nil
	}, testutil.Within(20*time.Second))
}

// C5: a blocked Publish call occupies only one worker, however often the row's lease expires.
func TestC5_HangingPublicationHoldsOneWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &claimCounter{Store: newStore(t)}
		publisher := newHangingPublisher()
		forwarder, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{
			Workers: 2, Lease: 100 * time.Millisecond, PublishTimeout: time.Millisecond, Poll: 5 * time.Millisecond,
		})
		require.NoError(t, err)

		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			_ = forwarder.Run(ctx) // lost leases are irrelevant to this test
		}()

		defer func() {
			close(publisher.release)
			cancel()
			<-stopped
		}()

		publishOrders(t, source.Store, "hang")
		require.NoError(t, source.awaitThirdClaim())

		publishOrders(t, source.Store, "good")

		got := testutil.Receive(t, "a message from the other worker", publisher.got, testutil.Within(20*time.Second))
		require.Equal(t, "good", got)
	})
}

// unrenewableSource is a Source whose lease renewals fail as if the database were unavailable.
type unrenewableSource struct{ *claimCounter }

func (unrenewableSource) Renew(context.Context, []outboxstore.Lease, time.Duration) (int, error) {
	return 0, errors.New("the database is away")
}

// C7, C6: if a lease expires during Publish because the database is unavailable, later rows of the ordering key do
// not overtake that row. They are published once Publish returns.
func TestC7_LeaseThatRunsOutLetsNobodyOvertake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		source := unrenewableSource{&claimCounter{Store: outboxstore.New(work)}}
		publisher := newHangingPublisher()
		forwarder, err := outboxstore.NewForwarder(queuetest.Intercept(source), publisher, outboxstore.ForwarderConfig{
			Workers: 2, Lease: 100 * time.Millisecond, PublishTimeout: time.Hour, Poll: 5 * time.Millisecond,
		})
		require.NoError(t, err)

		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			for _, id := range []string{"hang", "later"} {
				msg := message.NewMessageWithContext(ctx, id, nil)
				outboxstore.SetOrderingKey(msg, "key")
				if err := source.Publisher().Publish("orders", msg); err != nil {
					return err
				}
			}
			return nil
		}))

		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			_ = forwarder.Run(ctx) // lost leases are irrelevant to this test
		}()
		defer func() { cancel(); <-stopped }()

		claimErr := source.awaitThirdClaim()
		overtaken := len(publisher.got)
		close(publisher.release)

		require.NoError(t, claimErr, "the row comes again before its publisher's time is up")
		require.Zero(t, overtaken, "the later row has overtaken")

		got := testutil.Receive(t, "the key's later row", publisher.got, testutil.Within(20*time.Second))
		require.Equal(t, "later", got)
	})
}

// C5: when Publish blocks, the forwarder releases the later rows of that ordering key, so that it has room to
// claim other keys.
func TestC5_HangingPublicationsGiveTheirKeysBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		source := outboxstore.New(work)
		publisher := newHangingPublisher()

		// Each topic is also the ordering key of its messages.
		enqueue := func(topic, id string) {
			require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
				msg := message.NewMessageWithContext(ctx, id, nil)
				outboxstore.SetOrderingKey(msg, topic)
				return source.Publisher().Publish(topic, msg)
			}))
		}

		first := &pausableSource{Store: source}
		forwarder, err := outboxstore.NewForwarder(first, publisher, outboxstore.ForwarderConfig{Batch: 5, Poll: 10 * time.Second})
		require.NoError(t, err)

		for _, topic := range []string{"a", "b"} {
			enqueue(topic, "hang")
			for range 4 {
				enqueue(topic, watermill.NewUUID())
			}
		}

		stop := runForwarder(t, forwarder)
		time.Sleep(20 * time.Minute) // the leases expire repeatedly

		enqueue("c", "good")
		time.Sleep(time.Minute)
		assert.Len(t, publisher.got, 1, "the rows of two keys hold up all others")

		working := fake.PublisherFunc(func(string, ...*message.Message) error { return nil })
		other, err := outboxstore.NewForwarder(source, working, outboxstore.ForwarderConfig{})
		require.NoError(t, err)
		published := 0
		first.paused.Store(true) // otherwise it may win every race for an expired lease

		for range 100 {
			n, err := other.RunOnce(t.Context())
			require.NoError(t, err)
			published += n
			time.Sleep(10 * time.Second)
		}

		assert.Equal(t, 10, published+len(publisher.got)-1, "another forwarder takes the keys over")

		close(publisher.release)
		stop()
	})
}

// leaseLosingSource is a Source that loses every lease at renewal, as if other forwarders had claimed the rows.
type leaseLosingSource struct{ *outboxstore.Store }

func (l leaseLosingSource) Renew(ctx context.Context, leases []outboxstore.Lease, _ time.Duration) (int, error) {
	for _, lease := range leases { // releasing a row invalidates its lease token
		_, _ = l.Release(ctx, []outboxstore.Release{{Lease: lease}})
	}
	return queuetest.Of(l.Store).Renew(ctx, leases, time.Minute)
}

// D5: Run returns after cancellation, even if every worker is blocked and leases were lost repeatedly.
func TestD5_RunEndsWhileEveryWorkerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := leaseLosingSource{newStore(t)}
		release := make(chan struct{})
		publisher := fake.PublisherFunc(func(string, ...*message.Message) error { <-release; return nil })
		forwarder, err := outboxstore.NewForwarder(queuetest.Intercept(source), publisher, outboxstore.ForwarderConfig{Batch: 5, Workers: 1})
		require.NoError(t, err)

		publishOrders(t, source.Store, numberedIDs(20)...)

		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- forwarder.Run(ctx) }()
		time.Sleep(time.Hour)
		cancel()

		time.Sleep(time.Hour)
		assert.Len(t, ended, 1)

		close(release)
		require.NoError(t, <-ended)
	})
}

// pausableSource claims no rows while paused. It still renews leases.
type pausableSource struct {
	*outboxstore.Store
	paused atomic.Bool
}

func (p *pausableSource) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	if p.paused.Load() {
		return nil, nil
	}
	return p.Store.Claim(ctx, r)
}

// A row that is claimed behind a stuck row of its key is never passed to the publisher, so it must not be charged an attempt.
func TestRowBehindAHangingPublicationStaysCancelable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		work := testdb.New(t).Work
		source := &claimCounter{Store: outboxstore.New(work)}
		for _, id := range []string{"hang", "later"} {
			_, err := source.AppendOwn(t.Context(), outboxstore.Envelope{Topic: "orders", Message: message.NewMessage(id, nil), OrderingKey: "key"})
			require.NoError(t, err)
		}

		publisher := newHangingPublisher()
		forwarder, err := outboxstore.NewForwarder(source, publisher, outboxstore.ForwarderConfig{})
		require.NoError(t, err)

		ctx, cancel := context.WithCancel(t.Context())
		stopped := make(chan struct{})
		go func() {
			defer close(stopped)
			_ = forwarder.Run(ctx) // it reports the stuck publisher
		}()

		time.Sleep(10 * time.Minute) // the lease expires, and both rows are claimed again
		cancel()
		<-stopped
		close(publisher.release)
		require.Greater(t, source.claims.Load(), int32(1))

		require.NoError(t, work.Do(t.Context(), func(ctx context.Context) error {
			result, err := source.Cancel(ctx, "orders", "later")
			assert.True(t, result.InTime)
			return err
		}))
	})
}
