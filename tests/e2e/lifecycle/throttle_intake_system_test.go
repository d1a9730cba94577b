//go:build extended

package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	wm "github.com/ThreeDotsLabs/watermill/message/router/middleware"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// intakeSystem runs one sequence on a router with two intakes, and a router with their target. The target is
// stopped between operations and every backoff is long, so only an operation makes a message run.
type intakeSystem struct {
	intakeModel
	ctx     context.Context
	db      *database
	log     *testlog.Logger
	intakes system
	brokers map[string]*broker
	history []string

	mu            sync.Mutex // guards the following fields, and prefixed
	step          intakeStep
	calls, writes []string // the table effects has the indexes of the committed writes
}

// runIntakes runs a sequence on an empty database. It returns the first violation, with the history.
func runIntakes(ctx context.Context, db *database, cfg intakeConfig, counts coverage, steps ...intakeStep) error {
	model := intakeModel{cfg: cfg, counts: counts, hookIDs: map[commandName]string{}}
	s := &intakeSystem{intakeModel: model, ctx: ctx, db: db, log: testlog.New(), brokers: map[string]*broker{}}
	err := errors.Join(db.clear(), s.launchIntakes())
	for _, step := range slices.Concat(steps, []intakeStep{{name: "run", result: runSucceeds}}) {
		if err == nil {
			err = s.apply(step)
		}
	}

	if err = errors.Join(err, s.intakes.stop()); err != nil {
		return fmt.Errorf("%w\n%+v\n%s\n%s", err, cfg, strings.Join(s.history, "\n"), s.log)
	}

	return nil
}

func (s *intakeSystem) apply(step intakeStep) error {
	s.mu.Lock()
	s.step = step
	s.mu.Unlock()
	if err := intakeOperations[step.name](s, step); err != nil {
		return fmt.Errorf("%s: %w", step.name, err)
	}
	return errors.Join(s.awaitIdle(capture, payout), s.compare())
}

// note records the current operation, which has found a message to act on.
func (s *intakeSystem) note(format string, args ...any) {
	s.counts[s.step.name]++
	s.history = append(s.history, s.step.name+" "+fmt.Sprintf(format, args...))
}

func (s *intakeSystem) routerConfig() router.Config {
	cfg := router.Config{
		Inbox:    s.db.inbox,
		Retry:    router.Retry{Tries: 1, Pauses: []time.Duration{time.Hour}, MaxAttempts: intakeAttempts, Aside: router.On},
		Accepted: crashSubscriber,
	}

	if s.cfg.AcceptsReuse {
		cfg.AcceptWarnings = []string{"message_id_reused"}
	}

	if !s.cfg.WithoutHook {
		cfg.OnDead = func(ctx context.Context, dead inbox.Dead) error {
			return s.write(ctx, "hook "+dead.Consumer+"/"+dead.MessageID)
		}
	}

	return cfg
}

func (s *intakeSystem) launchIntakes() error {
	r, err := router.New(s.routerConfig(), s.log)
	if err != nil {
		return err
	}

	for _, name := range []string{capture, payout} {
		s.brokers[name] = newBroker()
		r.AddConsumerHandler(name, name, configureIntake(s.brokers[name], s.cfg.Intake), s.intakeHandler())
	}

	return s.intakes.launch(r)
}

var intakeModes = []string{"transactional", "shared", "leased"}

func configureIntake(source message.Subscriber, mode string) message.Subscriber {
	cfg := map[string]router.SubscriberConfig{"shared": {Batch: 4}, "leased": {Mode: router.Leased}}[mode]
	cfg.IdempotencyKey = func(msg *message.Message) (tenant, key string) { return "", msg.Metadata["key"] }
	return router.Configure(source, cfg)
}

// runTarget runs the throttled consumer until it is idle.
func (s *intakeSystem) runTarget() error {
	cfg := s.routerConfig()
	if s.cfg.DeadLetterTopic {
		cfg.DeadLetter = router.DeadLetter{Topic: "dead", Publisher: newSink()}
		cfg.AcceptWarnings = append(cfg.AcceptWarnings, "dead_hook_skipped")
	}

	r, err := router.New(cfg, s.log)
	if err != nil {
		return err
	}

	sub, err := throttle.NewSubscriber(s.db.inbox, throttle.Config{Consumer: throttledConsumer, Workers: 1})
	if err != nil {
		return err
	}

	r.AddConsumerHandler(throttledConsumer, throttledConsumer, router.Configure(sub, router.SubscriberConfig{Mode: s.cfg.Mode}), s.handle).
		AddMiddleware(wm.NewIgnoreErrors([]error{errIgnored}).Middleware)
	var process system
	return errors.Join(process.launch(r), s.awaitIdle(throttledConsumer), process.stop())
}

func (c command) message() *message.Message {
	msg := message.NewMessage(c.id, []byte(c.payload))
	if c.payload == "nil" {
		msg.Payload = nil
	}
	msg.Metadata = message.Metadata{"key": c.key, "tenant": c.tenant, "trace": c.trace}
	return msg
}

func contentOf(msg *message.Message) commandContent {
	content := commandContent{string(msg.Payload), msg.Metadata["tenant"], msg.Metadata["trace"]}
	if msg.Payload == nil {
		content.payload = "nil"
	}
	return content
}

func (r runResult) err() error {
	return map[runResult]error{runFails: errInjected, runPermanent: middleware.Permanent(errInjected), runIgnored: errIgnored}[r]
}

func (s *intakeSystem) describe(e *outboxstore.Envelope) error {
	if err := s.accessInDescribe(e.Message); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.cfg.SetsTenant {
		e.Tenant = "tenant-" + e.Message.Metadata["tenant"]
	}
	if s.prefixed && e.Topic == payout {
		e.Message.UUID = withPrefix(e.Message.UUID)
		e.IdempotencyKey = withPrefix(e.IdempotencyKey)
	}

	return s.step.describeResult().err()
}

func (s *intakeSystem) handle(msg *message.Message) error {
	s.mu.Lock()
	result := s.step.result
	s.calls = append(s.calls, formatRun(msg.UUID, msg.Metadata["key"], contentOf(msg)))
	s.mu.Unlock()

	if s.cfg.Mode != router.Leased {
		if err := s.write(msg.Context(), "effect "+throttledConsumer+"/"+msg.UUID); err != nil {
			return err
		}
	}

	return result.err()
}

func (s *intakeSystem) write(ctx context.Context, text string) error {
	s.mu.Lock()
	n := len(s.writes)
	s.writes = append(s.writes, text)
	s.mu.Unlock()
	return writeEffect(ctx, n)
}

// awaitIdle waits until the consumers have no due or running message.
func (s *intakeSystem) awaitIdle(consumers ...string) error {
	query := s.db.Rebind("SELECT consumer FROM inbox_stored WHERE state = 'leased' OR state = 'accepted' AND due_at < ?")
	isAwaited := func(queue string) bool { return slices.Contains(consumers, rowformat.Consumer(queue)) }

	var queryErr error // ends the wait
	err := testutil.Poll(fmt.Sprintf("%q to become idle", consumers), func() error {
		var busy []string
		queryErr = s.db.Select(&busy, query, s.db.sqlTime(time.Minute))
		if queryErr == nil && slices.ContainsFunc(busy, isAwaited) {
			return fmt.Errorf("stuck: %q have due messages", busy)
		}
		return nil
	}, testutil.Within(*timeout))

	return errors.Join(queryErr, err)
}

// seq returns the row number of r.
func (s *intakeSystem) seq(r *storedCommand) (seq int64, err error) {
	query := s.db.Rebind("SELECT seq FROM inbox_stored WHERE consumer IN (?, ?) AND message_id = ? AND state NOT IN ('processed', 'canceled')")
	err = s.db.Get(&seq, query, r.consumer, rowformat.RetryQueue(r.consumer), r.storedID)
	return seq, err
}

// compare checks the handler's runs, the committed writes, and the unfinished and dead messages.
func (s *intakeSystem) compare() error {
	var committed []int
	var rows []struct {
		Consumer, ID, State string
		Payload             []byte
	}
	if err := errors.Join(
		s.db.Select(&committed, "SELECT run FROM effects"),
		s.db.Select(&rows, "SELECT consumer, message_id AS id, state, payload FROM inbox_stored WHERE state NOT IN ('processed', 'canceled')"),
	); err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	got := map[string][]string{"run": s.calls}
	want := map[string][]string{"run": s.runs, "hook": s.hooks, "debit": s.debits}
	if s.cfg.Mode != router.Leased {
		want["effect"] = s.effects
	}

	for _, n := range committed {
		kind, name, _ := strings.Cut(s.writes[n], " ")
		got[kind] = append(got[kind], name)
	}

	for _, row := range rows {
		if rowformat.IsReused(row.ID) { // the model does not know the generated IDs
			row.ID = formatReused(string(row.Payload))
		}
		got[row.State] = append(got[row.State], rowformat.Consumer(row.Consumer)+"/"+row.ID)
	}

	for _, r := range s.stored {
		want[string(r.state)] = append(want[string(r.state)], r.String())
	}

	for _, row := range s.reused {
		want["dead"] = append(want["dead"], row.consumer+"/"+formatReused(row.payload))
	}

	err := checkDebitsCommitOnce(got["debit"])
	for _, kind := range []string{"run", "effect", "hook", "debit", "accepted", "dead"} {
		if got, want := slices.Sorted(slices.Values(got[kind])), slices.Sorted(slices.Values(want[kind])); !slices.Equal(got, want) {
			err = errors.Join(err, fmt.Errorf("%s: got %v, want %v", kind, got, want))
		}
	}

	return err
}
