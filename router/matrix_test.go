package router_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// scenario is a run in which the message a1 fails. Its partition also has a2 and a duplicate of a2. A second partition
// has b1.
type scenario struct {
	name       string
	transport  string
	outage     time.Duration // how long a1 fails
	retry      router.Retry
	ordered    router.Switch
	deadLetter bool
	chain      middleware.RetryPolicy // the equivalent for middleware.Chain

	handled []string // the committed messages of the first partition, in order
	nacks   int
	waiting int64 // rows during the first backoff
	dead    int64
}

// A short outage ends within the backoff schedule, and a long one exceeds it.
const shortOutage, longOutage = 3 * time.Second, 30 * time.Second

var (
	twoPauses   = []time.Duration{5 * time.Second, 5 * time.Second}
	holdPolicy  = middleware.RetryPolicy{Pauses: twoPauses}
	storePolicy = middleware.RetryPolicy{Pauses: twoPauses, Aside: true}
	scenarios   = []scenario{
		{
			name: "ordered", transport: "kafka.Subscriber", outage: shortOutage, chain: holdPolicy,
			handled: []string{"a1", "a2"},
		},
		{
			name: "unordered", transport: "nats.Subscriber", outage: shortOutage, chain: storePolicy,
			handled: []string{"a2", "a1"}, waiting: 1,
		},
		{
			name: "Ordered on", transport: "custom", outage: shortOutage, chain: holdPolicy,
			ordered: router.On,
			handled: []string{"a1", "a2"},
		},
		{
			name: "Ordered off", transport: "kafka.Subscriber", outage: shortOutage, chain: storePolicy,
			ordered: router.Off,
			handled: []string{"a2", "a1"}, waiting: 1,
		},
		{
			name: "Aside on", transport: "kafka.Subscriber", outage: shortOutage, chain: storePolicy,
			retry:   router.Retry{Aside: router.On},
			handled: []string{"a2", "a1"}, waiting: 1,
		},
		{
			name: "held until dead", transport: "kafka.Subscriber", outage: longOutage, chain: holdPolicy,
			retry:   router.Retry{Pauses: twoPauses},
			handled: []string{"a2"}, dead: 1,
		},
		{
			name: "stored until dead", transport: "nats.Subscriber", outage: longOutage, chain: storePolicy,
			retry:   router.Retry{Pauses: twoPauses},
			handled: []string{"a2"}, waiting: 1, dead: 1,
		},
		{
			name: "empty schedule", transport: "nats.Subscriber", outage: longOutage,
			chain:   middleware.RetryPolicy{MaxAttempts: 3},
			retry:   router.Retry{MaxAttempts: 3, Pauses: []time.Duration{}},
			handled: []string{"a2"}, nacks: 2, dead: 1,
		},
		{
			name: "dead-letter topic", transport: "nats.Subscriber", outage: shortOutage, chain: storePolicy,
			deadLetter: true,
			handled:    []string{"a2"},
		},
	}
)

// A22, A4, A5, B6, B7: acks, rows and order do not depend on how a handler is registered, wrapped or run.
func TestA22_BehaviorMatrix(t *testing.T) {
	forEachWiring(t, func(t *testing.T, w wiring) {
		// The scenarios share a database, because preparing its statements costs more than a scenario does. They thus
		// share a bubble, which cannot have subtests.
		synctest.Test(t, func(t *testing.T) {
			db := testdb.New(t)
			for _, s := range scenarios {
				s.run(t, db.Work, w)
				require.False(t, t.Failed(), "scenario %q has failed", s.name)

				deleteRows(t, db)
			}
		})
	})
}

func (s scenario) run(t *testing.T, work *uow.UnitOfWork, w wiring) {
	app := newApplicationOn(work, w, s)
	app.broker.partitions = [][]string{{"a1", "a2", "a2"}, {"b1"}}

	began := time.Now() // by the clock of the synctest bubble
	defer app.start(t, func(msg *message.Message) error {
		if msg.UUID == "a1" && time.Since(began) < s.outage {
			return errors.Join(app.write(msg), errPlanned)
		}
		return app.write(msg)
	})()

	time.Sleep(time.Second)
	assert.Equal(t, s.waiting, app.stored(t).Waiting, "rows during the backoff")

	time.Sleep(time.Minute)
	partition := func() []string { return slices.DeleteFunc(app.writes(t), func(id string) bool { return id == "b1" }) }
	assert.Equal(t, s.handled, partition())
	assert.Len(t, app.writes(t), len(s.handled)+1, "b1 is handled once")
	assert.Equal(t, fmt.Sprintf("4 acks, %d nacks", s.nacks), app.broker.answers())
	assert.Equal(t, inboxstore.Stored{Dead: s.dead}, app.stored(t))
	assert.Equal(t, s.deadLetter, len(app.deadLetters) == 1)

	// A decorator may have added an order.
	inferred := w.wrapper == "decorator" && s.transport == "nats.Subscriber" && !s.deadLetter && s.name != "empty schedule"
	batchOnKafka := s.transport == "kafka.Subscriber" && (w.mode == "shared" || w.method == "AddBatchHandler")
	wantWarning := w.method != "Chain" && (inferred || batchOnKafka)
	warned := app.log.Has("info", "WARNING") || app.log.Has("error", "WARNING")
	assert.Equal(t, wantWarning, warned, app.log)

	if s.dead > 0 {
		_, err := app.inbox.ReplayAllDead(context.Background(), inboxstore.DeadFilter{})
		require.NoError(t, err)
		time.Sleep(time.Minute)

		assert.Equal(t, []string{"a2", "a1"}, partition(), "after the replay")
	}
}

// A12, A22: the writes of a command that answers with an error reply are rolled back, and the reply is committed.
func TestA12_A22_FailedCommandIsRolledBack(t *testing.T) {
	forEachWiring(t, func(t *testing.T, w wiring) {
		if w.method == "AddBatchHandler" { // package requestreply has no batch handlers
			return
		}

		synctest.Test(t, func(t *testing.T) {
			app := newApplication(t, w, scenario{transport: "nats.Subscriber"})
			app.broker.partitions = [][]string{{"command", "command"}}
			app.broker.metadata = message.Metadata{"_watermill_requestreply_op_id": "1"}

			defer app.start(t, func(msg *message.Message) error {
				reply := message.NewMessageWithContext(msg.Context(), "reply", nil)
				reply.Metadata.Set("_watermill_requestreply_has_error", "1")
				return errors.Join(app.write(msg), app.outbox.Publisher().Publish("replies", reply))
			})()

			time.Sleep(time.Minute)
			assert.Equal(t, []string{"reply"}, app.writes(t))
			assert.Equal(t, "2 acks, 0 nacks", app.broker.answers())
		})
	})
}

// A5, A22: a handler that acks and then fails does not lose its message.
func TestA5_A22_EarlyAckIsDeferred(t *testing.T) {
	forEachWiring(t, func(t *testing.T, w wiring) {
		synctest.Test(t, func(t *testing.T) {
			app := newApplication(t, w, scenario{transport: "nats.Subscriber", retry: router.Retry{MaxAttempts: 3, Pauses: []time.Duration{}}})
			app.broker.partitions = [][]string{{"m"}}

			runs := 0
			defer app.start(t, func(msg *message.Message) error {
				msg.Ack()
				runs++
				if runs == 1 {
					return errPlanned
				}
				return app.write(msg)
			})()

			time.Sleep(time.Minute)
			assert.Equal(t, []string{"m"}, app.writes(t))
			assert.Equal(t, "1 acks, 1 nacks", app.broker.answers())
		})
	})
}

// A5, A22: a message is redelivered if a middleware nacks it and returns no error.
func TestA5_A22_NackOfAMiddlewareRepeatsTheDelivery(t *testing.T) {
	forEachWiring(t, func(t *testing.T, w wiring) {
		synctest.Test(t, func(t *testing.T) {
			app := newApplication(t, w, scenario{transport: "nats.Subscriber"})
			app.broker.partitions = [][]string{{"m"}}

			nacked := make(chan struct{}, 2)
			app.middlewares = append(app.middlewares, func(next message.HandlerFunc) message.HandlerFunc {
				return func(msg *message.Message) ([]*message.Message, error) {
					nacked <- struct{}{}
					if len(nacked) == 1 {
						msg.Nack()
						return nil, nil
					}
					return next(msg)
				}
			})

			defer app.start(t, app.write)()
			time.Sleep(time.Minute)
			assert.Equal(t, []string{"m"}, app.writes(t))
			assert.Equal(t, "1 acks, 0 nacks", app.broker.answers())
		})
	})
}

// B6, A22: an unknown subscriber that delivers concurrently loses its order with a warning that names the setting.
func TestB6_A22_UnknownOrderingIsWarnedOf(t *testing.T) {
	for name, c := range map[string]struct {
		partitions [][]string
		warnings   int
	}{
		"one partition":  {partitions: [][]string{{"a1", "a2"}}},
		"two partitions": {partitions: [][]string{{"a1", "a2"}, {"b1", "b2"}}, warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				app := newApplication(t, wiring{method: "AddHandler", wrapper: "decorator"}, scenario{transport: "custom"})
				app.broker.partitions = c.partitions

				defer app.start(t, func(msg *message.Message) error {
					if msg.UUID == "a1" {
						return errPlanned
					}
					return app.write(msg)
				})()
				time.Sleep(time.Second)

				const warning = "WARNING: failed messages lose their order"
				warnings := app.log.Count("error", warning, "SubscriberConfig.Ordered", "consumer=billing")
				assert.Equal(t, c.warnings, warnings)
				assert.Equal(t, c.warnings == 1, slices.Contains(app.writes(t), "a2"))

				plans := app.log.Count("info", "Handler plan", "on_failure=hold_until_concurrent", "ordering=unknown")
				assert.Equal(t, 1, plans)
			})
		})
	}
}
