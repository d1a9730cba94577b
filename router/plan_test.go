package router

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// setup is the input of resolve. The zero value is a router with an inbox and a handler on an unknown subscriber.
type setup struct {
	subscriber message.Subscriber
	topic      string
	router     Config
	own        SubscriberConfig
	batch      *BatchConfig
	noInbox    bool
}

// resolve returns the handler's plan, which must be valid, and the warnings that startup would log.
func (s setup) resolve(t *testing.T) (plan, []string) {
	cfg := s.router
	cfg.UnitOfWork = testdb.New(t).Work
	if !s.noInbox {
		cfg.Inbox = inboxstore.New(cfg.UnitOfWork)
	}

	cfg.setDefaults(watermill.NopLogger{})
	if s.subscriber == nil {
		s.subscriber = broker.NamedSubscriber("custom.Subscriber")
	}

	spec := handlerSpec{name: "billing", topic: s.topic, batch: s.batch}
	for c, ok := Configure(s.subscriber, s.own).(*configuredSubscriber); ok; c, ok = c.Subscriber.(*configuredSubscriber) {
		c.apply(&spec)
	}

	store := inspectStore(cfg)
	p := resolve(cfg, spec, spec.subscriberTraits())
	require.NoError(t, errors.Join(p.validate(cfg)...))

	var warnings []string
	for _, n := range p.notices(cfg, store) {
		if text := fmt.Sprint(n.line); strings.Contains(text, "WARNING") {
			warnings = append(warnings, text)
		}
	}

	return p, warnings
}

// rabbit has the optional methods of the subscriber of package rabbitmq.
type rabbit struct {
	message.Subscriber
	inFlight    int
	deadLetters bool
}

func (r rabbit) InFlight() int        { return r.inFlight }
func (r rabbit) InOrder() bool        { return r.inFlight == 1 }
func (r rabbit) DeadLetters(int) bool { return r.deadLetters }

func decorated(s message.Subscriber) message.Subscriber { return struct{ message.Subscriber }{s} }

var (
	kafka        = broker.NamedSubscriber("kafka.Subscriber")
	amqp         = broker.NamedSubscriber("amqp.Subscriber")
	sqs          = broker.NamedSubscriber("sqs.Subscriber")
	sqlPubSub    = broker.NamedSubscriber("sql.Subscriber")
	googlePubSub = broker.NamedSubscriber("googlecloud.Subscriber")
	goChannel    = broker.NamedSubscriber("gochannel.GoChannel")
	fromInbox    = broker.NamedSubscriber("inboxstore.Subscriber")
)

// B6, A22: this table specifies what happens to a broker's message when its handler fails.
func TestB6_A22_ResolveFailure(t *testing.T) {
	const defaults, none = "[2s 10s 1m0s 5m0s 30m0s 2h0m0s]", "none"
	minute := []time.Duration{time.Minute}
	key := func(*message.Message) string { return "key" }
	retry := func(r Retry) SubscriberConfig { return SubscriberConfig{Retry: r} }
	for _, test := range []struct {
		name      string
		setup     setup
		onFailure failureStrategy
		backoff   string
		attempts  string // failed deliveries until the message is dead
		warning   string // a part of each warning, separated by "; "
	}{
		// An ordered subscriber holds the message. An unordered subscriber stores it.
		{name: "Kafka", setup: setup{subscriber: kafka}, onFailure: failHold, backoff: defaults, attempts: "7"},
		{
			name:      "watermill-sql",
			setup:     setup{subscriber: sqlPubSub},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},
		{
			name:      "RabbitMQ, one in flight",
			setup:     setup{subscriber: rabbit{inFlight: 1}},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},
		{
			name:      "RabbitMQ",
			setup:     setup{subscriber: rabbit{inFlight: 16}},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "watermill-amqp",
			setup:     setup{subscriber: amqp},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "SQS",
			setup:     setup{subscriber: sqs, topic: "orders"},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "SQS FIFO",
			setup:     setup{subscriber: sqs, topic: "orders.fifo"},
			onFailure: failStore, backoff: defaults, attempts: "7",
			warning: "SubscriberConfig.Ordered",
		},
		{
			name:      "SQS FIFO in parallel",
			setup:     setup{subscriber: Parallel(sqs, 3), topic: "orders.fifo"},
			onFailure: failStore, backoff: defaults, attempts: "7",
			warning: "SubscriberConfig.Ordered",
		},
		{
			name: "SQS FIFO in parallel and ordered",
			setup: setup{
				subscriber: Parallel(sqs, 3),
				topic:      "orders.fifo",
				own:        SubscriberConfig{Ordered: On, OrderingKey: key},
			},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},
		{
			name:      "SNS",
			setup:     setup{subscriber: broker.NamedSubscriber("sns.Subscriber")},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "SNS FIFO",
			setup:     setup{subscriber: broker.NamedSubscriber("sns.Subscriber"), topic: "orders.fifo"},
			onFailure: failStore, backoff: defaults, attempts: "7",
			warning: "SubscriberConfig.Ordered",
		},
		{
			name:      "decorated SQS",
			setup:     setup{subscriber: decorated(sqs)},
			onFailure: failHoldUntilConcurrent, backoff: defaults, attempts: "7",
			warning: "blocks this queue",
		},
		{
			name:      "Google Pub/Sub in parallel",
			setup:     setup{subscriber: Parallel(googlePubSub, 8), own: SubscriberConfig{Ordered: On}},
			onFailure: failHold, backoff: defaults, attempts: "7",
			warning: "MaxOutstandingMessages",
		},
		{
			name:      "Google Pub/Sub can have ordering keys",
			setup:     setup{subscriber: googlePubSub},
			onFailure: failStore, backoff: defaults, attempts: "7",
			warning: "SubscriberConfig.Ordered",
		},
		{
			name:      "inbox subscriber",
			setup:     setup{subscriber: fromInbox},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "unknown subscriber",
			setup:     setup{},
			onFailure: failHoldUntilConcurrent, backoff: defaults, attempts: "7",
		},

		// A wrapper never removes an order. Parallel does, unless the broker keeps it across subscriptions.
		{
			name:      "decorated Kafka",
			setup:     setup{subscriber: decorated(decorated(kafka))},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},
		{
			name:      "decorated RabbitMQ, one in flight",
			setup:     setup{subscriber: decorated(rabbit{inFlight: 1})},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},
		{
			name:      "decorated watermill-amqp",
			setup:     setup{subscriber: decorated(amqp)},
			onFailure: failHoldUntilConcurrent, backoff: defaults, attempts: "7",
			warning: "blocks this queue",
		},
		{
			name:      "decorated inbox subscriber",
			setup:     setup{subscriber: decorated(fromInbox)},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "Parallel",
			setup:     setup{subscriber: Parallel(decorated(rabbit{inFlight: 1}), 4)},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "Parallel of Kafka",
			setup:     setup{subscriber: Parallel(kafka, 4)},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},

		// Settings override inference. The subscriber's settings override the router's.
		{
			name:      "Ordered on",
			setup:     setup{own: SubscriberConfig{Ordered: On}},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},
		{
			name:      "Ordered off",
			setup:     setup{subscriber: kafka, own: SubscriberConfig{Ordered: Off}},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "Ordered off for Google Pub/Sub",
			setup:     setup{subscriber: googlePubSub, own: SubscriberConfig{Ordered: Off}},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "Ordered on, but concurrent",
			setup:     setup{subscriber: rabbit{inFlight: 16}, own: SubscriberConfig{Ordered: On}},
			onFailure: failHold, backoff: defaults, attempts: "7",
			warning: "InFlight to 1",
		},
		{
			name:      "Aside on",
			setup:     setup{subscriber: kafka, router: Config{Retry: Retry{Aside: On}}},
			onFailure: failStore, backoff: defaults, attempts: "7",
		},
		{
			name:      "Aside off",
			setup:     setup{subscriber: amqp, own: retry(Retry{Aside: Off})},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},
		{
			name:      "Ordered beats the router's Aside",
			setup:     setup{router: Config{Retry: Retry{Aside: On}}, own: SubscriberConfig{Ordered: On}},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},

		// The backoff schedule.
		{
			name:      "Pauses",
			setup:     setup{subscriber: amqp, own: retry(Retry{Pauses: minute})},
			onFailure: failStore, backoff: "[1m0s]", attempts: "2",
		},
		{
			name:      "Pauses and MaxAttempts",
			setup:     setup{subscriber: amqp, own: retry(Retry{Pauses: minute, MaxAttempts: 10})},
			onFailure: failStore, backoff: "[1m0s]", attempts: "10",
		},
		{
			name:      "never dead",
			setup:     setup{subscriber: amqp, own: retry(Retry{Pauses: minute, MaxAttempts: -1})},
			onFailure: failStore, backoff: "[1m0s]", attempts: "unlimited",
		},
		{
			name:      "short retention",
			setup:     setup{subscriber: amqp, router: Config{Retention: Retention{Processed: 2 * time.Hour}}},
			onFailure: failStore, backoff: "[2s 10s 1m0s 5m0s 30m0s]", attempts: "6",
		},
		{
			name:      "MaxAttempts alone",
			setup:     setup{subscriber: amqp, router: Config{Retry: Retry{MaxAttempts: 10}}},
			onFailure: failStore, backoff: defaults, attempts: "10",
		},
		{
			name:      "MaxAttempts below the default",
			setup:     setup{subscriber: amqp, router: Config{Retry: Retry{MaxAttempts: 3}}},
			onFailure: failStore, backoff: "[2s 10s]", attempts: "3",
		},
		{
			name:      "unlimited attempts alone",
			setup:     setup{subscriber: amqp, router: Config{Retry: Retry{MaxAttempts: -1}}},
			onFailure: failStore, backoff: defaults, attempts: "unlimited",
		},
		{
			name:      "MaxAttempts replaces the router's Pauses",
			setup:     setup{subscriber: amqp, router: Config{Retry: Retry{Pauses: minute}}, own: retry(Retry{MaxAttempts: 10})},
			onFailure: failStore, backoff: defaults, attempts: "10",
		},
		{
			name:      "MaxAttempts with empty Pauses",
			setup:     setup{own: retry(Retry{MaxAttempts: 10, Pauses: []time.Duration{}})},
			onFailure: failNack, backoff: none, attempts: "10",
		},
		{
			name:      "a single attempt",
			setup:     setup{own: retry(Retry{MaxAttempts: 1})},
			onFailure: failNack, backoff: none, attempts: "1",
		},

		// Dead-lettering outside the inbox.
		{
			name:      "dead-letter topic",
			setup:     setup{subscriber: amqp, router: Config{DeadLetter: DeadLetter{Topic: "dead"}}},
			onFailure: failTopic, backoff: defaults, attempts: "7",
		},
		{
			name:      "dead-letter exchange",
			setup:     setup{subscriber: rabbit{deadLetters: true}},
			onFailure: failBroker, backoff: none, attempts: "set by the broker",
		},
		{
			name:      "decorated, and a nack discards",
			setup:     setup{subscriber: decorated(rabbit{deadLetters: true})},
			onFailure: failStore, backoff: defaults, attempts: "7",
			warning: "lose their order; AddSubscriberDecorators",
		},
		{
			name:      "Ordered beats the exchange",
			setup:     setup{subscriber: rabbit{inFlight: 1, deadLetters: true}, own: SubscriberConfig{Ordered: On}},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},
		{
			name:      "Pauses beat the exchange",
			setup:     setup{subscriber: rabbit{deadLetters: true}, own: retry(Retry{Pauses: minute})},
			onFailure: failStore, backoff: "[1m0s]", attempts: "2",
		},
		{
			name: "OrderingKey beats the exchange",
			setup: setup{
				subscriber: rabbit{inFlight: 1, deadLetters: true},
				own:        SubscriberConfig{OrderingKey: key},
			},
			onFailure: failHold, backoff: defaults, attempts: "7",
		},

		// Without stored messages, there is no backoff.
		{
			name:      "EnableAccepted off",
			setup:     setup{own: SubscriberConfig{EnableAccepted: Off}},
			onFailure: failNack, backoff: none, attempts: "5",
		},
		{
			name:      "EnableAccepted off with Pauses",
			setup:     setup{router: Config{EnableAccepted: Off, Retry: Retry{Pauses: minute}}},
			onFailure: failNack, backoff: none, attempts: "5",
			warning: "Retry.Pauses has no effect",
		},
		{
			name:      "inbox off",
			setup:     setup{own: SubscriberConfig{EnableInbox: Off}},
			onFailure: failNack, backoff: none, attempts: "unlimited",
			warning: "may be processed twice",
		},
		{
			name:      "no inbox",
			setup:     setup{noInbox: true},
			onFailure: failNack, backoff: none, attempts: "unlimited",
			warning: "Config.Inbox is nil",
		},
		{
			name:      "GoChannel",
			setup:     setup{subscriber: goChannel},
			onFailure: failNack, backoff: none, attempts: "unlimited",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			p, warnings := test.setup.resolve(t)
			fields := p.logFields()
			assert.Equal(t, string(test.onFailure), fields["on_failure"])
			assert.Equal(t, test.backoff, fields["backoff"])
			assert.Equal(t, test.attempts, fields["max_attempts"])
			assert.NotEmpty(t, fields["on_failure_reason"])

			want := strings.FieldsFunc(test.warning, func(r rune) bool { return r == ';' })
			require.Len(t, warnings, len(want))

			for i, part := range want {
				assert.Contains(t, warnings[i], part)
			}
		})
	}
}

// B6: startup warns if a dead-letter topic bypasses a handler's schedule.
func TestB6_ResolveShortenedSchedule(t *testing.T) {
	topic := DeadLetter{Topic: "dead"}
	minute := Retry{Pauses: []time.Duration{time.Minute}}
	both := Config{DeadLetter: topic, Retry: minute}
	for name, test := range map[string]struct {
		setup setup
		warns bool
	}{
		"Accepted.MinRetry":             {setup: setup{router: Config{Accepted: inboxstore.SubscriberConfig{MinRetry: time.Second}}}},
		"topic and Pauses":              {setup: setup{router: both}, warns: true},
		"topic and an inbox subscriber": {setup: setup{router: both, subscriber: fromInbox}, warns: true},
		"topic and a subscriber's Pauses": {
			setup: setup{router: Config{DeadLetter: topic}, own: SubscriberConfig{Retry: minute}},
			warns: true,
		},
		"topic alone": {setup: setup{router: Config{DeadLetter: topic}}},
		"topic and empty Pauses": {
			setup: setup{router: both, own: SubscriberConfig{Retry: Retry{Pauses: []time.Duration{}}}},
		},
		"topic without an inbox": {setup: setup{router: both, subscriber: goChannel}},
	} {
		t.Run(name, func(t *testing.T) {
			_, warnings := test.setup.resolve(t)
			assert.Equal(t, test.warns, strings.Contains(fmt.Sprint(warnings), logScheduleShortened.Event))
		})
	}

	t.Run("plan with a dead-letter topic", func(t *testing.T) {
		p, _ := setup{router: both}.resolve(t)
		assert.Contains(t, p.logFields()["backoff_reason"], "only if a message does not reach the dead-letter topic")
	})
}

// A13, A22: the consumer, mode, inbox and concurrency of a plan.
func TestA13_A22_ResolveExecution(t *testing.T) {
	for want, s := range map[string]setup{
		"billing transactional inbox=true (the default for brokers) concurrency=unknown":   {},
		"billing transactional inbox=false (GoChannel is not durable) concurrency=unknown": {subscriber: goChannel},
		"billing transactional inbox=true (Config.EnableInbox) concurrency=unknown": {
			subscriber: goChannel,
			router:     Config{EnableInbox: On},
		},
		"billing transactional inbox=false (Config.Inbox is nil) concurrency=1": {
			subscriber: amqp,
			noInbox:    true,
			own:        SubscriberConfig{Batch: 10},
		},
		"billing leased inbox=true (SubscriberConfig.EnableInbox) concurrency=16": {
			subscriber: decorated(rabbit{inFlight: 16}),
			router:     Config{EnableInbox: Off},
			own:        SubscriberConfig{Mode: Leased, EnableInbox: On},
		},
		"shop/billing shared inbox=true (the default for brokers) concurrency=40": {
			subscriber: Parallel(amqp, 40),
			router:     Config{Service: "shop"},
			own:        SubscriberConfig{Batch: 10},
		},
		"invoices batch inbox=true (the default for brokers) concurrency=unknown": {
			subscriber: decorated(goChannel),
			batch:      &BatchConfig{},
			own:        SubscriberConfig{Consumer: "invoices"},
		},
	} {
		p, _ := s.resolve(t)
		f := p.logFields()
		got := fmt.Sprintf("%s %s inbox=%t (%s) concurrency=%s",
			f["consumer"], f["mode"], f["inbox"], f["inbox_reason"], f["concurrency"])
		assert.Equal(t, want, got)
	}
}

// B6: a delivery is not held longer than its transport allows. Zero selects the middleware's default.
func TestB6_ResolveHoldLimit(t *testing.T) {
	joiner := func(context.Context) (uow.Joined, bool) { return uow.Joined{}, false }
	for want, setups := range map[time.Duration][]setup{
		15 * time.Minute: {{subscriber: kafka}, {subscriber: decorated(amqp)}, {subscriber: rabbit{inFlight: 1}}},
		10 * time.Second: {{subscriber: sqs}},
		5 * time.Second: {
			{subscriber: sqlPubSub},
			{subscriber: decorated(sqlPubSub)},
			{own: SubscriberConfig{Joiner: joiner}},
		},
		0: {{}, {subscriber: decorated(sqs)}, {own: SubscriberConfig{Ordered: On}}},
	} {
		for _, s := range setups {
			p, _ := s.resolve(t)
			assert.Equal(t, want, p.brokerPolicy.Hold, "%+v", s)
		}
	}
}

// A22: a pipeline has only the stages that its plan needs, and those that enclose the application's code.
func TestA22_PipelineOmitsUnneededStages(t *testing.T) {
	type stageCounts struct{ outer, inner int }
	count := func(s setup) stageCounts {
		h := &handler{router: &Router{cfg: Config{Inbox: inboxstore.New(testdb.New(t).Work)}}}
		h.plan, _ = s.resolve(t)
		stages, err := h.buildStages()
		require.NoError(t, err)
		return stageCounts{outer: len(stages.Outer()), inner: len(stages.Inner())}
	}

	assert.Equal(t, stageCounts{outer: 8, inner: 7}, count(setup{}),
		"inner: CheckIdentity, Seen, UnitOfWork, Inbox, RefuseOutput")
	assert.Equal(t, stageCounts{outer: 7, inner: 3}, count(setup{noInbox: true}), "no SubscriberTx; inner: UnitOfWork")
	assert.Equal(t, stageCounts{outer: 8, inner: 6}, count(setup{own: SubscriberConfig{Mode: Leased}}),
		"inner: CheckIdentity, Seen, Leased, RefuseOutput")
	assert.Equal(t, stageCounts{outer: 8, inner: 3}, count(setup{batch: &BatchConfig{}}))
}
