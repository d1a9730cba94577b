//go:build extended

package consumers_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/registry"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
)

// These tests deploy a second release over a first one that has handled a message, and has left another waiting.

const (
	shopPath = "example.com/shop"
	mailPath = "example.com/mail"
)

func TestA27_PrintedFixKeepsTheSameHandlersMessages(t *testing.T) {
	for name, releases := range map[string][2]release{
		"rename with its queue": {{name: "a", queue: "a"}, {name: "b", queue: "b"}},
		"rename with Consumer":  {{name: "a", queue: "a"}, {name: "b", consumer: "a", queue: "b"}},
		"rename and move":       {{name: "a", queue: "q"}, {path: mailPath, name: "b", queue: "q"}},
		"Service added":         {{name: "a", queue: "a"}, {service: "shop", name: "a", queue: "shop-a"}},
		"Service renamed": {
			{service: "billing", isNew: true, name: "a", queue: "billing"},
			{service: "finance", isNew: true, name: "a", queue: "finance"},
		},
		"split off":              {{name: "a", queue: "a"}, {path: mailPath, service: "mail", isNew: true, name: "a", queue: "a"}},
		"job renamed":            {{name: "pay"}, {name: "pay-seller"}},
		"Service added to a job": {{name: "pay"}, {service: "shop", name: "pay"}},
		"job in another service": {{service: "shop", name: "pay"}, {path: mailPath, service: "mail", name: "pay"}},
		"job in another program": {{name: "pay"}, {path: mailPath, name: "pay"}},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, releases[0], func(s *site) {
				fixed := releases[1].following(t, s.rejection(releases[1]), "If so,")

				s.requireContinues(s.start(fixed, "first"))
			})
		})
	}
}

func TestA27_PrintedFixSeparatesAnotherHandler(t *testing.T) {
	for name, releases := range map[string][2]release{
		"one name and queue": {{name: "a", queue: "a"}, {path: mailPath, name: "a", queue: "a"}},
		"one queue":          {{name: "a", queue: "q"}, {path: mailPath, name: "b", queue: "q"}},
		"one job name":       {{name: "report"}, {path: mailPath, name: "report"}},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, releases[0], func(s *site) {
				fixed := releases[1].following(t, s.rejection(releases[1]), "If not,")
				second := s.start(fixed, "second")

				s.requireContinues(s.start(releases[0], "first"))

				second.send("last")
				testutil.Eventually(t, "the second handler's message", func() bool { return slices.Contains(s.effectsOf("second"), "last") })
				require.NotContains(t, s.effectsOf("second"), "waiting")
			})
		})
	}
}

// These are the recipes of docs/behavior/consumer-names.md.
func TestA27_RecipesStartAndKeepEveryMessage(t *testing.T) {
	for name, releases := range map[string][2]release{
		"rename a handler": {{name: "mail", queue: "mail"}, {name: "send-receipt", consumer: "mail", queue: "mail"}},
		"rename a job":     {{name: "remind"}, {name: "remind-customer", consumer: "remind"}},
		"add Service":      {{name: "mail", queue: "mail"}, {service: "shop", name: "mail", consumer: "mail", queue: "mail"}},
		"move a handler": {
			{service: "shop", isNew: true, name: "mail", queue: "mail"},
			{path: mailPath, service: "mailer", isNew: true, name: "mail", consumer: "shop/mail", queue: "mail"},
		},
		"move a job": {
			{service: "shop", isNew: true, name: "remind"},
			{path: mailPath, service: "mailer", isNew: true, name: "remind", consumer: "shop/remind"},
		},
		"one-off command": {{name: "mail", queue: "mail"}, {path: "example.com/backfill", accepts: shared, name: "mail", queue: "mail"}},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, releases[0], func(s *site) {
				s.requireContinues(s.start(releases[1], "first"))

				s.start(releases[0], "first") // a rollback
			})
		})
	}
}

// A release is a program with one handler, or with one job if it has no queue.
type release struct {
	path, service         string // path defaults to shopPath
	isNew                 bool
	accepts               string
	name, consumer, queue string
}

// following returns r with the changes that the rejection lists for one answer to its question.
func (r release) following(t *testing.T, rejection error, answer string) release {
	_, fix, found := strings.Cut(rejection.Error(), answer)
	require.True(t, found, rejection)
	fix, _, _ = strings.Cut(fix, ". ")

	apply := func(pattern string, setting *string) {
		if match := regexp.MustCompile(pattern).FindStringSubmatch(fix); match != nil {
			*setting = match[1]
		}
	}
	apply(`Consumer: "(.*?)"`, &r.consumer)
	apply(`Service: "(.*?)"`, &r.service)
	apply(`keep the queue "(.*?)"`, &r.queue)
	apply(`give it its (own) queue`, &r.queue)
	r.isNew = r.isNew || strings.Contains(fix, "NewService")

	return r
}

// A site is a database and a broker whose queues outlive the routers.
type site struct {
	t *testing.T
	database
	address string

	mu      sync.Mutex
	queues  map[string]*fake.Queue
	effects map[string][]string // message IDs, by the logic that has handled them
}

// onSite runs a test after first has handled the message "handled", and has left the message "waiting".
func onSite(t *testing.T, first release, run func(*site)) {
	onSQL(t, func(t *testing.T, d database) {
		s := &site{t: t, database: d, address: rand.Text(), queues: map[string]*fake.Queue{}, effects: map[string][]string{}}

		p := s.start(first, "first")
		p.send("handled")
		testutil.EventuallyEqual(t, "the first message", []string{"handled"}, func() []string { return s.effectsOf("first") })
		require.NoError(t, p.stop())
		p.send("waiting")

		run(s)
	})
}

// A sendingProcess can send a message to its handler or job.
type sendingProcess struct {
	*process
	send func(id string)
}

func (s *site) launch(r release, logic string) sendingProcess {
	config := router.Config{Service: r.service, NewService: r.isNew, AcceptWarnings: strings.Fields(r.accepts)}
	p := s.newProcess(s.t, program{path: cmp.Or(r.path, shopPath), config: config})
	defer p.start(s.t)

	if r.queue == "" {
		job := jobs.Add(p.router, r.name, func(_ context.Context, id string) error { return s.record(logic, id) }, jobs.Config{Consumer: r.consumer})
		return sendingProcess{process: p, send: func(id string) {
			require.NoError(s.t, p.work.Do(s.t.Context(), func(ctx context.Context) error { return job.Send(ctx, id, jobs.Options{ID: id}) }))
		}}
	}

	subscriber := router.Configure(s.subscriber(r.queue), router.SubscriberConfig{Consumer: r.consumer})
	p.router.AddConsumerHandler(r.name, "orders", subscriber, func(msg *message.Message) error { return s.record(logic, msg.UUID) })
	return sendingProcess{process: p, send: s.publish}
}

func (s *site) start(r release, logic string) sendingProcess {
	p := s.launch(r, logic)
	require.NoError(s.t, p.startErr)
	return p
}

func (s *site) rejection(r release) error {
	err := s.launch(r, "rejected").stop()
	require.Error(s.t, err)
	require.Empty(s.t, s.effectsOf("rejected"))
	return err
}

// requireContinues requires that p skips a duplicate of the first release's message, and handles the waiting one.
func (s *site) requireContinues(p sendingProcess) {
	p.send("handled")
	p.send("last")

	testutil.Eventually(s.t, "the new messages", func() bool {
		effects := s.effectsOf("first")
		return slices.Contains(effects, "waiting") && slices.Contains(effects, "last")
	})
	require.NoError(s.t, p.stop())
	require.ElementsMatch(s.t, []string{"handled", "waiting", "last"}, s.effectsOf("first"))
}

// subscriber reports its queue, and takes no message for a startup that fails, like that of package rabbitmq.
func (s *site) subscriber(name string) message.Subscriber {
	return fake.SubscriberFunc(func(ctx context.Context, topic string) (<-chan *message.Message, error) {
		broker.ReportQueue(ctx, registry.Queue{Name: name, Broker: registry.BrokerAt(s.address)})
		if broker.PolicyIn(ctx).WillFailStartup() {
			return fake.NewQueue(1, 1).Subscribe(ctx, topic)
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		if s.queues[name] == nil {
			s.queues[name] = fake.NewQueue(1, 10)
		}
		return s.queues[name].Subscribe(ctx, topic)
	})
}

func (s *site) publish(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, queue := range s.queues {
		queue.Send(id)
	}
}

func (s *site) record(logic, id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.effects[logic] = append(s.effects[logic], id)
	return nil
}

func (s *site) effectsOf(logic string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.effects[logic])
}
