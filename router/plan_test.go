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
	"github.com/watermill-inbox/watermill-inbox/internal/consume/transport"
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
	opaque     bool // the store is in a wrapper that the router cannot see through
}

func (s setup) resolve(t *testing.T) (plan, []string) {
	cfg := s.router
	cfg.UnitOfWork = uow.NewMemory()
	if !s.noInbox {
		cfg.Inbox = inboxstore.NewMemory(cfg.UnitOfWork)
	}
	if s.opaque {
		cfg.Inbox = opaqueStore{cfg.Inbox}
	}

	cfg.setDefaults(watermill.NopLogger{})
	if s.subscriber == nil {
		s.subscriber = transport.NamedSubscriber("custom.Subscriber")
	}

	spec := handlerSpec{name: "billing", topic: s.topic, batch: s.batch}
	for c, ok := Configure(s.subscriber, s.own).(*configuredSubscriber); ok; c, ok = c.Subscriber.(*configuredSubscriber) {
		c.apply(&spec)
	}

	store := inspectStore(cfg)
	p := resolve(cfg, store, spec, spec.subscriberTraits())
	require.NoError(t, errors.Join(p.validate(cfg)...))

	var warnings []string
	for _, n := range p.notices(cfg, store) {
		if text := fmt.Sprint(n.line); strings.Contains(text, "WARNING") {
			warnings = append(warnings, text)
		}
	}

	return p, warnings
}

type opaqueStore struct{ Inbox }

func (opaqueStore) Unwrap() Inbox { return nil }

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
	kafka        = transport.NamedSubscriber("kafka.Subscriber")
	amqp         = transport.NamedSubscriber("amqp.Subscriber")
	sqs          = transport.NamedSubscriber("sqs.Subscriber")
	sqlPubSub    = transport.NamedSubscriber("sql.Subscriber")
	googlePubSub = transport.NamedSubscriber("googlecloud.Subscriber")
	goChannel    = transport.NamedSubscriber("gochannel.GoChannel")
	fromInbox    = transport.NamedSubscriber("inboxstore.Subscriber")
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
		{"Kafka", setup{subscriber: kafka}, failHold, defaults, "7", ""},
		{"watermill-sql", setup{subscriber: sqlPubSub}, failHold, defaults, "7", ""},
		{"RabbitMQ, one in flight", setup{subscriber: rabbit{inFlight: 1}}, failHold, defaults, "7", ""},
		{"RabbitMQ", setup{subscriber: rabbit{inFlight: 16}}, failStore, defaults, "7", ""},
		{"watermill-amqp", setup{subscriber: amqp}, failStore, defaults, "7", ""},
		{"SQS", setup{subscriber: sqs, topic: "orders"}, failStore, defaults, "7", ""},
		{"SQS FIFO", setup{subscriber: sqs, topic: "orders.fifo"}, failStore, defaults, "7", "SubscriberConfig.Ordered"},
		{"SQS FIFO in parallel", setup{subscriber: Parallel(sqs, 3), topic: "orders.fifo"}, failStore, defaults, "7", "SubscriberConfig.Ordered"},
		{"SQS FIFO in parallel and ordered", setup{subscriber: Parallel(sqs, 3), topic: "orders.fifo", own: SubscriberConfig{Ordered: On, OrderingKey: key}}, failHold, defaults, "7", ""},
		{"SNS", setup{subscriber: transport.NamedSubscriber("sns.Subscriber")}, failStore, defaults, "7", ""},
		{"SNS FIFO", setup{subscriber: transport.NamedSubscriber("sns.Subscriber"), topic: "orders.fifo"}, failStore, defaults, "7", "SubscriberConfig.Ordered"},
		{"decorated SQS", setup{subscriber: decorated(sqs)}, failHoldUntilConcurrent, defaults, "7", "blocks this queue"},
		{"Google Pub/Sub in parallel", setup{subscriber: Parallel(googlePubSub, 8), own: SubscriberConfig{Ordered: On}}, failHold, defaults, "7", "MaxOutstandingMessages"},
		{"Google Pub/Sub can have ordering keys", setup{subscriber: googlePubSub}, failStore, defaults, "7", "SubscriberConfig.Ordered"},
		{"inbox subscriber", setup{subscriber: fromInbox}, failStore, defaults, "7", ""},
		{"unknown subscriber", setup{}, failHoldUntilConcurrent, defaults, "7", ""},

		// A wrapper never removes an order. Parallel does, unless the broker keeps it across subscriptions.
		{"decorated Kafka", setup{subscriber: decorated(decorated(kafka))}, failHold, defaults, "7", ""},
		{"decorated RabbitMQ, one in flight", setup{subscriber: decorated(rabbit{inFlight: 1})}, failHold, defaults, "7", ""},
		{"decorated watermill-amqp", setup{subscriber: decorated(amqp)}, failHoldUntilConcurrent, defaults, "7", "blocks this queue"},
		{"decorated inbox subscriber", setup{subscriber: decorated(fromInbox)}, failStore, defaults, "7", ""},
		{"Parallel", setup{subscriber: Parallel(decorated(rabbit{inFlight: 1}), 4)}, failStore, defaults, "7", ""},
		{"Parallel of Kafka", setup{subscriber: Parallel(kafka, 4)}, failHold, defaults, "7", ""},

		// Settings override inference. The subscriber's settings override the router's.
		{"Ordered on", setup{own: SubscriberConfig{Ordered: On}}, failHold, defaults, "7", ""},
		{"Ordered off", setup{subscriber: kafka, own: SubscriberConfig{Ordered: Off}}, failStore, defaults, "7", ""},
		{"Ordered off for Google Pub/Sub", setup{subscriber: googlePubSub, own: SubscriberConfig{Ordered: Off}}, failStore, defaults, "7", ""},
		{"Ordered on, but concurrent", setup{subscriber: rabbit{inFlight: 16}, own: SubscriberConfig{Ordered: On}}, failHold, defaults, "7", "InFlight to 1"},
		{"Aside on", setup{subscriber: kafka, router: Config{Retry: Retry{Aside: On}}}, failStore, defaults, "7", ""},
		{"Aside off", setup{subscriber: amqp, own: retry(Retry{Aside: Off})}, failHold, defaults, "7", ""},
		{"Ordered beats the router's Aside", setup{router: Config{Retry: Retry{Aside: On}}, own: SubscriberConfig{Ordered: On}}, failHold, defaults, "7", ""},

		// The backoff schedule.
		{"Pauses", setup{subscriber: amqp, own: retry(Retry{Pauses: minute})}, failStore, "[1m0s]", "2", ""},
		{"Pauses and MaxAttempts", setup{subscriber: amqp, own: retry(Retry{Pauses: minute, MaxAttempts: 10})}, failStore, "[1m0s]", "10", ""},
		{"never dead", setup{subscriber: amqp, own: retry(Retry{Pauses: minute, MaxAttempts: -1})}, failStore, "[1m0s]", "unlimited", ""},
		{"short retention", setup{subscriber: amqp, router: Config{Retention: Retention{Processed: 2 * time.Hour}}}, failStore, "[2s 10s 1m0s 5m0s 30m0s]", "6", ""},
		{"MaxAttempts alone", setup{subscriber: amqp, router: Config{Retry: Retry{MaxAttempts: 10}}}, failNack, none, "10", "turns delayed retries off"},
		{"MaxAttempts replaces the router's Pauses", setup{router: Config{Retry: Retry{Pauses: minute}}, own: retry(Retry{MaxAttempts: 10})}, failNack, none, "10", "turns delayed retries off"},
		{"MaxAttempts with empty Pauses", setup{own: retry(Retry{MaxAttempts: 10, Pauses: []time.Duration{}})}, failNack, none, "10", ""},
		{"a single attempt", setup{own: retry(Retry{MaxAttempts: 1})}, failNack, none, "1", ""},

		// Dead-lettering outside the inbox.
		{"dead-letter topic", setup{subscriber: amqp, router: Config{DeadLetter: DeadLetter{Topic: "dead"}}}, failTopic, defaults, "7", ""},
		{"dead-letter exchange", setup{subscriber: rabbit{deadLetters: true}}, failBroker, none, "set by the broker", ""},
		{"decorated, and a nack discards", setup{subscriber: decorated(rabbit{deadLetters: true})}, failStore, defaults, "7", "lose their order; AddSubscriberDecorators"},
		{"Ordered beats the exchange", setup{subscriber: rabbit{inFlight: 1, deadLetters: true}, own: SubscriberConfig{Ordered: On}}, failHold, defaults, "7", ""},
		{"Pauses beat the exchange", setup{subscriber: rabbit{deadLetters: true}, own: retry(Retry{Pauses: minute})}, failStore, "[1m0s]", "2", ""},
		{"OrderingKey beats the exchange", setup{subscriber: rabbit{inFlight: 1, deadLetters: true}, own: SubscriberConfig{OrderingKey: key}}, failHold, defaults, "7", ""},

		// Without stored messages, there is no backoff.
		{"EnableAccepted off", setup{own: SubscriberConfig{EnableAccepted: Off}}, failNack, none, "5", ""},
		{"EnableAccepted off with Pauses", setup{router: Config{EnableAccepted: Off, Retry: Retry{Pauses: minute}}}, failNack, none, "5", "Retry.Pauses has no effect"},
		{"opaque store", setup{opaque: true}, failNack, none, "5", "Unwrap"},
		{"inbox off", setup{own: SubscriberConfig{EnableInbox: Off}}, failNack, none, "unlimited", "may be processed twice"},
		{"no inbox", setup{noInbox: true}, failNack, none, "unlimited", ""},
		{"GoChannel", setup{subscriber: goChannel}, failNack, none, "unlimited", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			p, warnings := test.setup.resolve(t)
			fields := p.logFields()
			assert.Equal(t, []any{string(test.onFailure), test.backoff, test.attempts}, []any{fields["on_failure"], fields["backoff"], fields["max_attempts"]})
			assert.NotEmpty(t, fields["on_failure_reason"])

			want := strings.FieldsFunc(test.warning, func(r rune) bool { return r == ';' })
			require.Len(t, warnings, len(want))

			for i, part := range want {
				assert.Contains(t, warnings[i], part)
			}
		})
	}
}

// B6: a warning names the setting that shortens a handler's schedule.
func TestB6_ResolveShortenedSchedule(t *testing.T) {
	const minRetry, maxRetry, deadLetter = "Config.Accepted.MinRetry", "Config.Accepted.MaxRetry", "Config.DeadLetter"
	accepted := func(low, high time.Duration) Config {
		return Config{Accepted: inboxstore.SubscriberConfig{MinRetry: low, MaxRetry: high}}
	}
	short := accepted(time.Second, 0)

	topic := DeadLetter{Topic: "dead"}
	minute := Retry{Pauses: []time.Duration{time.Minute}}
	both := Config{DeadLetter: topic, Retry: minute}
	for name, test := range map[string]struct {
		setup   setup
		setting any
	}{
		"MinRetry":                        {setup{router: short}, minRetry},
		"MaxRetry":                        {setup{router: accepted(0, 24*time.Hour)}, maxRetry},
		"both limits":                     {setup{router: accepted(time.Second, time.Hour)}, minRetry + ", " + maxRetry},
		"longer than the default":         {setup{router: accepted(time.Hour, time.Hour)}, nil},
		"Pauses take precedence":          {setup{router: short, own: SubscriberConfig{Retry: minute}}, nil},
		"no accepted messages":            {setup{router: short, own: SubscriberConfig{EnableAccepted: Off}}, nil},
		"MinRetry without an inbox":       {setup{router: short, noInbox: true}, nil},
		"topic and Pauses":                {setup{router: both}, deadLetter},
		"topic and an inbox subscriber":   {setup{router: both, subscriber: fromInbox}, deadLetter},
		"topic and a subscriber's Pauses": {setup{router: Config{DeadLetter: topic}, own: SubscriberConfig{Retry: minute}}, deadLetter},
		"topic and MinRetry":              {setup{router: Config{DeadLetter: topic, Accepted: short.Accepted}}, nil},
		"topic and empty Pauses":          {setup{router: both, own: SubscriberConfig{Retry: Retry{Pauses: []time.Duration{}}}}, nil},
		"topic without an inbox":          {setup{router: both, subscriber: goChannel}, nil},
	} {
		p, warnings := test.setup.resolve(t)
		assert.Equal(t, test.setting, p.shortenedScheduleFields(test.setup.router)["setting"], name)
		assert.Equal(t, test.setting != nil, strings.Contains(fmt.Sprint(warnings), logScheduleShortened.Event), name)
	}

	p, _ := setup{router: short}.resolve(t)
	assert.Subset(t, p.logFields(), watermill.LogFields{"accepted_backoff": "[1s 2s 4s 8s]", "max_attempts": "7"})

	p, _ = setup{router: short, subscriber: fromInbox}.resolve(t)
	assert.Subset(t, p.logFields(), watermill.LogFields{"backoff": "[1s 2s 4s 8s]", "max_attempts": "5"})

	p, _ = setup{router: both}.resolve(t)
	assert.Contains(t, p.logFields()["backoff_reason"], "only if a message does not reach the dead-letter topic")
}

// A13, A22: the consumer, mode, inbox and concurrency of a plan.
func TestA13_A22_ResolveExecution(t *testing.T) {
	for want, s := range map[string]setup{
		"billing transactional inbox=true (the default for brokers) concurrency=unknown":   {},
		"billing transactional inbox=false (GoChannel is not durable) concurrency=unknown": {subscriber: goChannel},
		"billing transactional inbox=true (Config.EnableInbox) concurrency=unknown":        {subscriber: goChannel, router: Config{EnableInbox: On}},
		"billing transactional inbox=false (Config.Inbox is nil) concurrency=1":            {subscriber: amqp, noInbox: true, own: SubscriberConfig{Batch: 10}},
		"billing leased inbox=true (SubscriberConfig.EnableInbox) concurrency=16": {
			subscriber: decorated(rabbit{inFlight: 16}), router: Config{EnableInbox: Off}, own: SubscriberConfig{Mode: Leased, EnableInbox: On},
		},
		"shop/billing shared inbox=true (the default for brokers) concurrency=40": {subscriber: Parallel(amqp, 40), router: Config{Service: "shop"}, own: SubscriberConfig{Batch: 10}},
		"invoices batch inbox=true (the default for brokers) concurrency=unknown": {subscriber: decorated(goChannel), batch: &BatchConfig{}, own: SubscriberConfig{Consumer: "invoices"}},
	} {
		p, _ := s.resolve(t)
		f := p.logFields()
		assert.Equal(t, want, fmt.Sprintf("%s %s inbox=%t (%s) concurrency=%s", f["consumer"], f["mode"], f["inbox"], f["inbox_reason"], f["concurrency"]))
	}
}

// B6: a delivery is not held longer than its transport allows. Zero selects the middleware's default.
func TestB6_ResolveHoldLimit(t *testing.T) {
	joiner := func(context.Context) (uow.Joined, bool) { return uow.Joined{}, false }
	for want, setups := range map[time.Duration][]setup{
		15 * time.Minute: {{subscriber: kafka}, {subscriber: decorated(amqp)}, {subscriber: rabbit{inFlight: 1}}},
		10 * time.Second: {{subscriber: sqs}},
		5 * time.Second:  {{subscriber: sqlPubSub}, {subscriber: decorated(sqlPubSub)}, {own: SubscriberConfig{Joiner: joiner}}},
		0:                {{}, {subscriber: decorated(sqs)}, {own: SubscriberConfig{Ordered: On}}},
	} {
		for _, s := range setups {
			p, _ := s.resolve(t)
			assert.Equal(t, want, p.brokerPolicy.Hold, "%+v", s)
		}
	}
}

// A22: a pipeline has only the stages that its plan needs, and those that enclose the application's code.
func TestA22_PipelineOmitsUnneededStages(t *testing.T) {
	count := func(s setup) []int {
		h := &handler{router: &Router{cfg: Config{Inbox: inboxstore.NewMemory(uow.NewMemory())}}}
		h.plan, _ = s.resolve(t)
		stages, err := h.buildStages()
		require.NoError(t, err)
		return []int{len(stages.Outer()), len(stages.Inner())}
	}

	assert.Equal(t, []int{10, 7}, count(setup{}), "inner: SkipStored, Seen, UnitOfWork, Inbox, RefuseOutput")
	assert.Equal(t, []int{9, 3}, count(setup{noInbox: true}), "no SubscriberTx; inner: UnitOfWork")
	assert.Equal(t, []int{10, 6}, count(setup{own: SubscriberConfig{Mode: Leased}}), "inner: SkipStored, Seen, Leased, RefuseOutput")
	assert.Equal(t, []int{10, 3}, count(setup{batch: &BatchConfig{}}))
}
