//go:build extended

package outbox_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/queuetest"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/fixture"
)

var errBroker = errors.New("the broker says no")

// C6: a broker outage under load counts no rejections and causes no busy polling of the store. After the outage, all
// messages are published in order per key.
func TestC6_OutageUnderLoad(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	const perKey = 20
	pauses := fixture.Size(12, 8) // about two minutes in a full run, at up to 30 s each
	for name, failure := range map[string]error{"typed": outboxstore.Unavailable(errBroker), "unclassified": errBroker} {
		t.Run(name, func(t *testing.T) {
			db, _ := fixture.OpenPostgresDSN(t)
			store := fixture.NewOutbox(db)
			keys := orderingKeys(fixture.Size(60, 500))

			var down atomic.Bool
			var attempts atomic.Int64
			broker := &fake.Publisher{Before: func(*message.Message) error {
				attempts.Add(1)
				if down.Load() {
					return failure
				}
				return nil
			}}

			log := testlog.New()
			source := &counting{Source: store, down: &down}
			fixture.StartForwarder(t, queuetest.Intercept(source), broker, outboxstore.ForwarderConfig{
				Poll: 50 * time.Millisecond, MaxPause: time.Duration(fixture.Size(200, 30_000)) * time.Millisecond, MaxRejections: 1, Logger: log,
			})
			appendEntries(t, store, []string{"warm"}, 10)
			fixture.RequireForwarded(t, store) // a late success would tell the forwarder that the broker is up

			down.Store(true)

			for n := range perKey { // the second half is enqueued after the forwarder detects the outage
				if n == perKey/2 {
					testutil.EventuallyNoError(t, "the event outbox_broker_unavailable", func() error {
						return fixture.AtLeast(log.Count("error", "event=outbox_broker_unavailable"), 1)
					}, testutil.Every(time.Millisecond))
				}

				var batch []outboxstore.Envelope
				for _, key := range keys {
					batch = append(batch, fixture.Entry(key, n))
				}

				_, err := store.AppendOwn(t.Context(), batch...)
				require.NoError(t, err)
			}

			begun := log.Count("error", "event=outbox_broker_unavailable")
			before := source.calls.Load()
			tries := attempts.Load()
			testutil.EventuallyNoError(t, "the forwarder's retries", func() error {
				return fixture.AtLeast(log.Count("error", "event=outbox_broker_unavailable"), begun+pauses)
			}, testutil.Within(time.Duration(fixture.Size(3, 20))*fixture.Timeout), testutil.Every(time.Millisecond))

			// Each probe makes three store calls: a claim that finds rows, an empty claim and a status update. Lease
			// renewals add one call every 15 s.
			calls := source.calls.Load() - before
			tried := attempts.Load() - tries
			passed := log.Count("error", "event=outbox_broker_unavailable") - begun // can exceed pauses if this goroutine was delayed
			t.Logf("%d calls of the store and %d publications in %d pauses", calls, tried, passed)
			require.LessOrEqual(t, calls, int64(6*(passed+2)), "the store is asked over and over")
			require.LessOrEqual(t, tried, int64(20*(passed+2)), "the broker is asked over and over")

			source.back.Store(true)
			fixture.RequireForwarded(t, store)
			repeated := requireOrder(t, withKey(broker.IDs()), keys, perKey)
			require.Empty(t, repeated)

			for after := int64(0); ; {
				rows, err := store.List(t.Context(), outboxstore.Filter{After: after, Limit: outboxstore.MaxPage})
				require.NoError(t, err)

				if len(rows) == 0 {
					break
				}

				for _, row := range rows {
					require.Zero(t, row.Rejections, row.Envelope.Message.UUID)
				}

				after = rows[len(rows)-1].Seq
			}
		})
	}
}

// withKey returns only the IDs that start with "key-".
func withKey(sights []string) []string {
	return slices.DeleteFunc(sights, func(id string) bool { return !strings.HasPrefix(id, "key-") })
}

// counting counts a forwarder's calls to its store.
type counting struct {
	outboxstore.Source
	calls atomic.Int64
	// back makes the next claim clear down. If the outage ended in the middle of a probe, a failure next to a success
	// would count as a rejection.
	back atomic.Bool
	down *atomic.Bool
}

func (c *counting) Claim(ctx context.Context, r outboxstore.ClaimRequest) ([]outboxstore.Claimed, error) {
	if c.back.Load() {
		c.down.Store(false)
	}
	c.calls.Add(1)
	return c.Source.Claim(ctx, r)
}

func (c *counting) Complete(ctx context.Context, l []outboxstore.Lease, keep bool) (int, error) {
	c.calls.Add(1)
	return c.Source.Complete(ctx, l, keep)
}

func (c *counting) Release(ctx context.Context, r []outboxstore.Release) (int, error) {
	c.calls.Add(1)
	return c.Source.Release(ctx, r)
}

func (c *counting) Renew(ctx context.Context, l []outboxstore.Lease, lease time.Duration) (int, error) {
	c.calls.Add(1)
	return queuetest.Of(c.Source).Renew(ctx, l, lease)
}

func (c *counting) Reject(ctx context.Context, r []storage.Rejection) (int, error) {
	c.calls.Add(1)
	return queuetest.Of(c.Source).Reject(ctx, r)
}

// C5, C6: the publisher always rejects two messages: the first of an ordering key, and one without a key. All others
// are forwarded. The two become dead with their error, and are published after a requeue.
func TestC5_C6_PoisonAmongMany(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	const perKey = 100
	for name, failure := range map[string]error{"typed": outboxstore.Rejected(errBroker), "unclassified": errBroker} {
		t.Run(name, func(t *testing.T) {
			db, _ := fixture.OpenPostgresDSN(t)
			store := fixture.NewOutbox(db)
			keys := orderingKeys(100)

			poison := []string{keys[7] + "/0", "/poison"}
			var healed atomic.Bool
			broker := &fake.Publisher{Before: func(msg *message.Message) error {
				if slices.Contains(poison, msg.UUID) && !healed.Load() {
					return fmt.Errorf("%s: %w", msg.UUID, failure)
				}
				return nil
			}}

			free := fixture.Entry("", 0)
			free.Message.UUID = "/poison"
			_, err := store.AppendOwn(t.Context(), free)
			require.NoError(t, err)

			appendEntries(t, store, keys, perKey)
			fixture.StartForwarder(t, store, broker, outboxstore.ForwarderConfig{
				MinRetry: 50 * time.Millisecond, MaxRetry: 200 * time.Millisecond, Poll: 50 * time.Millisecond, MaxPause: 100 * time.Millisecond,
				MaxRejections: 5,
			})

			// Keep adding messages, because an unclassified error counts as a rejection only if other messages succeed.
			more := 0
			testutil.EventuallyNoError(t, "two dead rows", func() error {
				stats, err := store.Stats(t.Context())
				require.NoError(t, err)

				if stats.Dead == 2 {
					return nil
				}

				_, err = store.AppendOwn(t.Context(), fixture.Entry("more", more))
				require.NoError(t, err)
				more++
				return fmt.Errorf("the outbox has %+v", stats)
			}, testutil.Within(4*fixture.Timeout), testutil.Every(50*time.Millisecond))

			testutil.EventuallyEqual(t, "an outbox without pending or leased rows", 0, func() int64 {
				stats, err := store.Stats(t.Context())
				require.NoError(t, err)
				return stats.Pending + stats.Leased
			}, testutil.Within(4*fixture.Timeout), testutil.Every(50*time.Millisecond))

			rows, err := store.List(t.Context(), outboxstore.Filter{State: outboxstore.Dead})
			require.NoError(t, err)
			require.Len(t, rows, 2)

			for i, id := range []string{"/poison", keys[7] + "/0"} {
				require.Equal(t, id, rows[i].Envelope.Message.UUID)
				require.Equal(t, id+": "+errBroker.Error(), rows[i].LastError)
				require.Equal(t, 5, rows[i].Rejections)
			}

			require.Equal(t, len(keys)*perKey-1+more, broker.Count(), "all the others, once each")

			healed.Store(true)
			changed, err := store.RequeueAll(t.Context(), outboxstore.Filter{Error: errBroker.Error()})
			require.NoError(t, err)
			require.Equal(t, outboxstore.Changed{Asked: 2, Changed: 2}, changed)

			fixture.RequireForwarded(t, store)
			sights := broker.IDs()
			require.ElementsMatch(t, poison, sights[len(sights)-2:])

			// Every key was published in order, without duplicates. The rejected key continued without its first message.
			require.Empty(t, requireOrder(t, slices.Concat(poison[:1], withKey(sights[:len(sights)-2])), keys, perKey))
		})
	}
}
