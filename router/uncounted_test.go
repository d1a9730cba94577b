package router_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/inboxtest"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
)

// forEachMode runs test on a fake clock, in every mode of the router and with middleware.Chain.
func forEachMode(t *testing.T, test func(*testing.T, wiring)) {
	for _, w := range []wiring{
		{method: "AddHandler", wrapper: "bare", mode: "transactional"},
		{method: "AddHandler", wrapper: "bare", mode: "shared"},
		{method: "AddHandler", wrapper: "bare", mode: "leased"},
		{method: "AddBatchHandler", wrapper: "bare", mode: "transactional"},
		{method: "Chain", wrapper: "bare", mode: "transactional"},
	} {
		t.Run(w.method+"/"+w.mode, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, w) }) })
	}
}

// twoAttempts is a scenario whose messages are dead after their second failure.
func twoAttempts(transport string) scenario {
	schedule := []time.Duration{10 * time.Second}
	return scenario{
		transport: transport,
		retry:     router.Retry{Pauses: schedule},
		chain:     middleware.RetryPolicy{Pauses: schedule, Aside: true},
	}
}

// B6: a transient error counts as an attempt if the application returns it, because it describes the application's own
// call.
func TestB6_TransientErrorOfTheApplicationCounts(t *testing.T) {
	causes := []error{
		inbox.ErrInFlight,
		inbox.ErrLeaseLost,
		inbox.ErrStore,
		inbox.ErrInterrupted,
		inbox.ErrPhantom,
		delivery.ErrPaused,
	}
	for _, source := range []string{"handler", "middleware", "dead-letter topic"} {
		t.Run(source, func(t *testing.T) {
			forEachMode(t, func(t *testing.T, w wiring) {
				s := twoAttempts("nats.Subscriber")
				s.deadLetter = source == "dead-letter topic"

				app := newApplication(t, w, s)
				byID := map[string]error{}
				app.broker.partitions = [][]string{nil}
				for i, cause := range causes {
					byID[fmt.Sprint(i)] = cause
					app.broker.partitions[0] = append(app.broker.partitions[0], fmt.Sprint(i))
				}

				var runs atomic.Int64
				fail := func(msg *message.Message) error {
					if runs.Add(1) > 100 { // end the loop that this test is about
						return nil
					}
					return fmt.Errorf("nested call: %w", byID[msg.UUID])
				}

				if source == "middleware" {
					app.middlewares = append(app.middlewares, func(message.HandlerFunc) message.HandlerFunc {
						return func(msg *message.Message) ([]*message.Message, error) { return nil, fail(msg) }
					})
				}

				defer app.start(t, fail)()
				time.Sleep(time.Minute)
				assert.Equal(t, "6 acks, 0 nacks", app.broker.answers())

				if s.deadLetter {
					assert.Len(t, app.deadLetters, len(causes))
				} else {
					assert.EqualValues(t, len(causes), app.stored(t).Dead)
				}
			})
		})
	}
}

// nacker nacks the first runs of the message "a1", and records their times and attempt numbers.
type nacker struct {
	nacks    int
	mu       sync.Mutex
	times    []time.Time
	attempts []int
}

func (n *nacker) nack(msg *message.Message) bool {
	if msg.UUID != "a1" {
		return false
	}

	attempt, _ := middleware.Attempt(msg.Context())
	n.mu.Lock()
	defer n.mu.Unlock()

	n.times = append(n.times, time.Now())
	n.attempts = append(n.attempts, attempt)
	return len(n.times) <= n.nacks && msg.Nack()
}

// requireBackoff checks that each nack delayed the next run, and used no attempt.
func (n *nacker) requireBackoff(t *testing.T, least time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	require.Len(t, n.times, n.nacks+1)

	for i, at := range n.times[1:] {
		require.GreaterOrEqual(t, at.Sub(n.times[i]), least)
		require.LessOrEqual(t, n.attempts[i+1], 1)
	}
}

// B6, B13: a nacked message backs off without an attempt, in order if its subscriber is ordered. The broker does not
// redeliver it.
func TestB6_B13_NackBacksOffWithoutAnAttempt(t *testing.T) {
	for transport, want := range map[string][]string{
		"nats.Subscriber":  {"a2", "a1"},
		"sql.Subscriber":   {"a1", "a2"},
		"kafka.Subscriber": {"a1", "a2"},
	} {
		t.Run(transport, func(t *testing.T) {
			forEachMode(t, func(t *testing.T, w wiring) {
				s := twoAttempts(transport)
				s.chain.Aside = transport == "nats.Subscriber"
				s.chain.Hold = time.Hour
				s.retry.CountBeforeStart = w.mode == "leased"
				s.chain.CountBeforeStart = true

				app := newApplication(t, w, s)
				n := &nacker{nacks: 5}
				app.broker.partitions = [][]string{{"a1", "a2"}}

				defer app.start(t, func(msg *message.Message) error {
					n.nack(msg)
					return app.write(msg)
				})()

				time.Sleep(5 * time.Minute)
				n.requireBackoff(t, 8*time.Second)
				assert.Equal(t, want, app.writes(t))
				assert.Equal(t, "2 acks, 0 nacks", app.broker.answers())
			})
		})
	}
}

// timedBroker records how long a message stays unacked at most.
type timedBroker struct {
	fake.Subscriber
	longest time.Duration
}

func (b *timedBroker) deliverUntilAcked(id string) {
	for {
		msg := message.NewMessage(id, []byte("{}"))
		began := time.Now()
		b.Subscriber <- msg

		select {
		case <-msg.Acked():
			return
		case <-msg.Nacked():
			b.longest = max(b.longest, time.Since(began))
		}
	}
}

func (*timedBroker) AckDeadline() time.Duration { return 10 * time.Second }

// B13: without a retry queue, a nacked message is held for its backoff, but not beyond the hold limit.
func TestB13_NackRespectsTheHoldLimit(t *testing.T) {
	for name, own := range map[string]router.SubscriberConfig{
		"no inbox":         {EnableInbox: router.Off},
		"no retry queue":   {EnableAccepted: router.Off, AcceptWarnings: []string{"retry_pauses_ignored"}},
		"unknown ordering": {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, withPauses(3*time.Second))
				n := &nacker{nacks: 10}
				broker := &timedBroker{Subscriber: make(chan *message.Message)}
				subscriber := router.Configure(broker, own)
				b.AddConsumerHandler("h", "in", subscriber, func(msg *message.Message) error {
					n.nack(msg)
					return nil
				})

				testutil.Run(t, b)
				broker.deliverUntilAcked("a1")
				n.requireBackoff(t, time.Second)

				require.Equal(t, 5*time.Second, broker.longest)
			})
		})
	}
}

// discardingBroker behaves like watermill-amqp with NoRequeueOnNack: it has one message in flight, discards
// it after a nack, and can deliver another message after its context is canceled.
type discardingBroker struct {
	fake.SubscriberFunc
	queue     chan string
	discarded atomic.Int64
	requeues  bool // a nacked message returns after the others, as it does without NoRequeueOnNack
}

func newDiscardingBroker(ids ...string) *discardingBroker {
	d := &discardingBroker{queue: make(chan string, len(ids))}
	d.SubscriberFunc = fake.Serve(d.serve)
	for _, id := range ids {
		d.queue <- id
	}
	return d
}

func (*discardingBroker) DeadLetters(int) bool { return true }

func (d *discardingBroker) serve(ctx context.Context, out chan<- *message.Message) {
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case id := <-d.queue:
			msg := message.NewMessageWithContext(ctx, id, []byte("{}"))
			out <- msg

			select {
			case <-msg.Acked():
			case <-msg.Nacked():
				if d.requeues {
					d.queue <- id
				} else {
					d.discarded.Add(1)
				}
			}
		}
	}
}

// runChain runs a handler with middleware.Chain for two hours, on a subscriber with the name of watermill-amqp's.
func runChain(t *testing.T, store middleware.ChainInbox, broker message.Subscriber, handle func(*message.Message)) {
	chain, err := middleware.Chain(middleware.ChainConfig{Inbox: store})
	require.NoError(t, err)
	r, err := message.NewRouter(message.RouterConfig{}, nil)
	require.NoError(t, err)

	r.AddMiddleware(chain...)
	r.AddHandler("h", "in", namedSubscriber{Subscriber: broker, name: "amqp.Subscriber"}, "", nil,
		func(msg *message.Message) ([]*message.Message, error) {
			handle(msg)
			return nil, nil
		})

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
	defer cancel()

	require.NoError(t, r.Run(ctx))
}

// A19: a chain knows only the subscriber's name, so it treats every watermill-amqp subscriber as discarding.
func TestA19_ChainDiscardsNoHealthyMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		broker := newDiscardingBroker("running elsewhere")
		release := b.occupy(t, "h", "running elsewhere")
		time.AfterFunc(time.Hour, release)

		runChain(t, b.inbox, broker, func(*message.Message) {})
		require.Zero(t, broker.discarded.Load())
		require.True(t, b.handled(t, "h", "running elsewhere"))
	})
}

// B6: a chain passes a handler's nack on, so that a subscriber that requeues can deliver its next message.
func TestB6_ChainPassesAHandlersNackOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		broker := newDiscardingBroker("payment", "order")
		broker.requeues = true

		var ordered atomic.Bool
		runChain(t, b.inbox, broker, func(msg *message.Message) {
			if msg.UUID == "order" {
				ordered.Store(true)
			} else if !ordered.Load() {
				msg.Nack()
			}
		})

		require.True(t, b.handled(t, "h", "payment"))
	})
}

// A19: a healthy message is not nacked to a subscriber that discards it. A failed message still is.
func TestA19_HealthyMessageIsNotDiscarded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		broker := newDiscardingBroker("running elsewhere", "a1", "fails")
		n := &nacker{nacks: 8}
		release := b.occupy(t, "h", "running elsewhere")

		b.AddConsumerHandler("h", "in", broker, func(msg *message.Message) error {
			n.nack(msg)
			if msg.UUID == "fails" {
				return errPlanned
			}
			return nil
		})

		testutil.Run(t, b)
		time.Sleep(time.Hour)
		require.Zero(t, broker.discarded.Load())

		release()
		time.Sleep(time.Hour)
		require.True(t, b.handled(t, "h", "running elsewhere"))
		require.True(t, b.handled(t, "h", "a1"))
		require.EqualValues(t, 1, broker.discarded.Load())
	})
}

// occupy leases a message as another replica would, and returns the function that releases it unprocessed.
func (b *bench) occupy(t *testing.T, consumer, id string) (release func()) {
	protocol := inboxtest.Protocol(b.inbox)
	key := inbox.Key{Consumer: consumer, MessageID: id}

	var lease delivery.Lease
	require.NoError(t, b.cfg.UnitOfWork.Do(t.Context(), func(ctx context.Context) (err error) {
		_, lease, err = protocol.TakeLease(ctx, key, 24*time.Hour)
		return err
	}))

	return func() {
		assert.NoError(t, b.cfg.UnitOfWork.Do(t.Context(), func(ctx context.Context) error {
			return protocol.ReleaseLease(ctx, key, lease)
		}))
	}
}

// A20: at shutdown, every message of a subscriber that cannot requeue is handled, stored or left in the broker.
func TestA20_ShutdownDiscardsNoMessage(t *testing.T) {
	for name, c := range map[string]struct {
		parallel int
		own      router.SubscriberConfig
	}{
		"one subscription": {parallel: 1},
		"parallel":         {parallel: 4},
		"held backoff": {
			parallel: 1,
			own: router.SubscriberConfig{
				Retry: router.Retry{Aside: router.Off, Pauses: []time.Duration{time.Hour}},
			},
		},
		"interrupted": {parallel: 2},
		"no inbox":    {parallel: 2, own: router.SubscriberConfig{EnableInbox: router.Off}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ids := []string{"0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11"}
				b := newBench(t)
				broker := newDiscardingBroker(ids...)
				var handled atomic.Int64
				subscriber := router.Configure(router.Parallel(broker, c.parallel), c.own)
				b.AddConsumerHandler("h", "in", subscriber, func(msg *message.Message) error {
					switch {
					case msg.UUID == "0" && name == "held backoff":
						return errPlanned
					case msg.UUID == "0" && name == "interrupted":
						<-msg.Context().Done()
						return msg.Context().Err()
					}

					time.Sleep(time.Second)
					handled.Add(1)
					return nil
				})

				stop := testutil.Run(t, b)
				time.Sleep(time.Second / 2)
				stop()

				stored := b.storedCounts(t, "h")
				require.Zero(t, broker.discarded.Load())
				require.Len(t, ids, int(handled.Load()+stored.Waiting)+len(broker.queue))
			})
		})
	}
}

// sizedBroker declares how many messages it has in flight.
type sizedBroker struct {
	*partitionedBroker
	inFlight int
}

func (b sizedBroker) InFlight() int { return b.inFlight }
func (b sizedBroker) InOrder() bool { return b.inFlight == 1 }

// B6: retries share an explicit in-flight limit with the broker's messages, unless Accepted.Workers is set.
func TestB6_RetriesCountTowardTheInFlightLimit(t *testing.T) {
	for name, c := range map[string]struct{ inFlight, parallel, workers, batch, want int }{
		"InFlight":            {inFlight: 2, want: 2},
		"ordered":             {inFlight: 1, want: 1},
		"shared transactions": {inFlight: 2, batch: 4, want: 2},
		"Parallel":            {parallel: 3, want: 3},
		"Workers":             {inFlight: 2, workers: 4},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const count = 60
				b := newBench(t, withPauses(5*time.Second), func(cfg *router.Config) {
					cfg.Accepted.Workers = c.workers
				})

				var ids []string
				for i := range count {
					ids = append(ids, fmt.Sprint(i))
				}

				var subscriber message.Subscriber
				if c.parallel > 0 {
					subscriber = router.Parallel(newDiscardingBroker(ids...), c.parallel)
				} else {
					partitions := &partitionedBroker{name: "custom", partitions: make([][]string, c.inFlight)}
					broker := sizedBroker{partitionedBroker: partitions, inFlight: c.inFlight}
					for i, id := range ids {
						broker.partitions[i%c.inFlight] = append(broker.partitions[i%c.inFlight], id)
					}
					subscriber = broker
				}

				var (
					mu                  sync.Mutex
					running, most, done int
					failed              = map[string]bool{}
				)

				// SQLite's transactions take turns, so the runs take their time in a middleware, which the limit also covers.
				b.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
					return func(msg *message.Message) ([]*message.Message, error) {
						mu.Lock()
						running++
						most = max(most, running)
						mu.Unlock()

						defer func() {
							mu.Lock()
							defer mu.Unlock()
							running--
						}()

						time.Sleep(time.Second)
						return next(msg)
					}
				})

				b.AddConsumerHandler("h", "in", router.Configure(subscriber, router.SubscriberConfig{Batch: c.batch}),
					func(msg *message.Message) error {
						mu.Lock()
						defer mu.Unlock()

						if len(failed) < count/2 && !failed[msg.UUID] {
							failed[msg.UUID] = true
							return errPlanned
						}

						done++
						return nil
					})

				testutil.Run(t, b)
				time.Sleep(10 * time.Minute)

				mu.Lock()
				defer mu.Unlock()

				require.GreaterOrEqual(t, done, count)
				if c.workers > 0 {
					require.Greater(t, most, c.inFlight)
				} else {
					require.Equal(t, c.want, most)
				}
			})
		})
	}
}
