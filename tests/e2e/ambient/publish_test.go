//go:build extended

package ambient

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/ThreeDotsLabs/watermill/components/cqrs"
	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/delivery/storeapi"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// publishing is a way to publish in a unit of work that is then rolled back.
type publishing struct {
	name string
	// The outcomes list the committed messages, and end with "failed" if run did.
	dryRun, ambient string
	// run sets the site of p if the call must be logged.
	run func(ctx context.Context, p *publishers) error
}

type publishers struct {
	work        *uow.UnitOfWork
	otherWork   *uow.UnitOfWork // on another database
	outbox      *outboxstore.Store
	plain, auto message.Publisher
	ended       context.Context // of an earlier unit of work, and canceled
	site        string
}

func event(ctx context.Context, id string) *message.Message {
	return message.NewMessageWithContext(ctx, id, []byte("{}"))
}

func lostEvent(id string) *message.Message { return event(context.Background(), id) }

var publishings = []publishing{
	{name: "with the context", run: func(ctx context.Context, p *publishers) error {
		return errors.Join(p.plain.Publish("events", event(ctx, "a")), p.auto.Publish("events", event(ctx, "b")))
	}},
	{name: "SeparateInDryRun", dryRun: "a", run: func(ctx context.Context, p *publishers) error {
		return p.outbox.Publisher(outboxstore.PublisherConfig{SeparateInDryRun: true}).Publish("events", event(ctx, "a"))
	}},
	{name: "detached", dryRun: "a", ambient: "a", run: func(ctx context.Context, p *publishers) error {
		return p.auto.Publish("events", event(uow.Detach(ctx), "a"))
	}},
	{name: "detached without AutoCommit", dryRun: "failed", ambient: "failed", run: func(ctx context.Context, p *publishers) error {
		return p.plain.Publish("events", event(uow.Detach(ctx), "a"))
	}},
	{name: "concurrent request", dryRun: "a", ambient: "a", run: func(_ context.Context, p *publishers) error {
		return inGoroutine(func() error { return p.auto.Publish("events", lostEvent("a")) })
	}},
	{name: "concurrent request without AutoCommit", dryRun: "failed", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		return inGoroutine(func() error { return p.plain.Publish("events", lostEvent("a")) })
	}},

	{name: "no context", dryRun: "a b", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		p.site = nextLine()
		return p.auto.Publish("events", lostEvent("a"), lostEvent("b"))
	}},
	{name: "no context without AutoCommit", dryRun: "a b", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		p.site = nextLine()
		return p.plain.Publish("events", lostEvent("a"), lostEvent("b"))
	}},
	{name: "conflict", dryRun: "a failed", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		p.site = nextLine()
		return p.auto.Publish("events", lostEvent("a"), message.NewMessage("a", []byte("other")))
	}},
	{name: "mixed contexts", dryRun: "a c", ambient: "failed", run: func(ctx context.Context, p *publishers) error {
		return inGoroutine(func() error {
			p.site = nextLine()
			return p.auto.Publish("events", lostEvent("a"), event(ctx, "b"), lostEvent("c"))
		})
	}},
	{name: "bus and decorator", dryRun: "a", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		decorated := must(message.MessageTransformPublisherDecorator(func(msg *message.Message) { msg.UUID = "a" })(p.auto))
		bus := must(cqrs.NewEventBusWithConfig(decorated, cqrs.EventBusConfig{
			GeneratePublishTopic: func(cqrs.GenerateEventPublishTopicParams) (string, error) { return "events", nil },
			Marshaler:            cqrs.JSONMarshaler{},
		}))
		p.site = nextLine()
		return bus.Publish(context.Background(), Charge{})
	}},
	{name: "ended transaction", dryRun: "a", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		return inGoroutine(func() error {
			p.site = nextLine()
			return p.auto.Publish("events", event(p.ended, "a"))
		})
	}},
	{name: "ended leased handler", dryRun: "a", ambient: "failed", run: func(ctx context.Context, p *publishers) error {
		collecting, collected := storeapi.OutboxOf(p.outbox).Collect(context.Background())
		p.site = nextLine()
		return errors.Join(collected.Insert(ctx), p.auto.Publish("events", event(collecting, "a")))
	}},
	{name: "another unit of work", dryRun: "a", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		return p.otherWork.Do(context.Background(), func(ctx context.Context) error {
			p.site = nextLine()
			return p.auto.Publish("events", event(ctx, "a"))
		})
	}},
	{name: "Append", dryRun: "failed", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		p.site = nextLine()
		_, err := p.outbox.Append(context.Background(), outboxstore.FromMessage("events", lostEvent("a")))
		return err
	}},
	{name: "Stage", dryRun: "failed", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		p.site = nextLine()
		return p.outbox.Stage(p.ended, "events", lostEvent("a"))
	}},
	{name: "durable inbox", dryRun: "a", ambient: "failed", run: func(_ context.Context, p *publishers) error {
		p.site = nextLine()
		return must(inboxstore.NewPublisher(inboxstore.New(p.work), inboxstore.PublisherConfig{})).Publish("events", lostEvent("a"))
	}},
}

func TestA29_PublishWithoutTheContextIsLogged(t *testing.T) {
	for _, driver := range []string{"sqlite", "postgres", "mariadb", "pgxpool"} {
		for _, mode := range modes[1:] {
			if driver == "sqlite" && mode == "dry run" {
				continue
			}
			t.Run(driver+"/"+mode, func(t *testing.T) { runPublishings(t, newStage(t, driver, mode), mode) })
		}
	}
}

func runPublishings(t *testing.T, s stage, mode string) {
	out := captureDefaultLog(t)
	outbox := outboxstore.New(s.work)

	p := publishers{work: s.work, outbox: outbox, plain: outbox.Publisher(), auto: outbox.Publisher(outboxstore.PublisherConfig{AutoCommit: true})}
	p.otherWork = testdb.New(t).Work

	delivery, cancel := context.WithCancel(t.Context())
	require.NoError(t, s.work.Do(delivery, func(ctx context.Context) error {
		p.ended = ctx //nolint:fatcontext // it must outlive its transaction
		return nil
	}))

	cancel()

	for _, way := range publishings {
		want := map[string]string{"dry run": way.dryRun, "ambient": way.ambient}[mode]
		if s.driver == "sqlite" && strings.HasPrefix(want, "a") { // a separate commit would wait for the only writer
			continue
		}

		for _, first := range []bool{true, false} {
			require.NoError(t, s.admin.Clear())
			out.Reset()

			var err error
			require.ErrorIs(t, s.work.Do(t.Context(), func(ctx context.Context) error {
				p.site = ""
				err = way.run(ctx, &p)
				return errInjected
			}), errInjected, way.name)

			outcome := s.events(t)
			if err != nil {
				outcome = append(outcome, "failed")
			}

			assert.Equal(t, want, strings.Join(outcome, " "), "%s: %v", way.name, err)

			if first && p.site != "" {
				assert.Equal(t, "context_lost", findings(t, out.String()), way.name)
				assert.Contains(t, out.String(), p.site, way.name)
			} else {
				assert.Empty(t, findings(t, out.String()), way.name)
			}
		}
	}
}

// The handler ignores the error of Publish. The pool is too small for two connections per delivery.
func TestA29_HandlerThatPublishesWithoutTheContext(t *testing.T) {
	for kind, cfg := range map[string]router.SubscriberConfig{"separate": {}, "shared": {Batch: 4}, "leased": {Mode: router.Leased}, "batch": {}} {
		for _, mode := range modes[1:] {
			t.Run(kind+"/"+mode, func(t *testing.T) {
				out := captureDefaultLog(t)
				s := newStage(t, "pgx", mode)
				queue := fake.NewQueue(4, 4)
				ids := orders(4)
				s.pool.SetMaxOpenConns(4)
				events := outboxstore.New(s.work).Publisher(outboxstore.PublisherConfig{AutoCommit: true})

				site := nextLine()
				publish := func(id string) { _ = events.Publish("events", lostEvent(id)) }
				handle := func(msg *message.Message) error {
					publish(msg.UUID)
					return s.exec(msg.Context(), insert(msg.UUID))
				}

				queue.Send(ids...)

				routerLog := s.serve(t, func(r *router.Router) {
					if kind != "batch" {
						r.AddConsumerHandler("billing", "orders", router.Configure(queue, cfg), handle)
						return
					}

					r.AddBatchHandler("billing", "orders", queue, router.BatchConfig{MaxMessages: 4}, func(_ context.Context, batch []*message.Message) (_ []*message.Message, err error) {
						for _, msg := range batch {
							err = cmp.Or(err, handle(msg))
						}
						return nil, err
					})
				})

				if mode == "dry run" {
					s.await(t, routerLog, processed+" AND state = 'p'", len(ids)) // a lease has an inbox row too
					require.Equal(t, ids, s.events(t))
				} else {
					s.await(t, routerLog, deadRows, len(ids))
					require.Empty(t, s.events(t))
				}

				// No rollback undoes the write of a leased handler, so it must not be retried.
				if mode == "dry run" || kind == "leased" {
					require.Equal(t, ids, s.committed(t))
				} else {
					require.Empty(t, s.committed(t))
				}

				logged := routerLog.String()
				if kind == "leased" { // no handler has a transaction
					logged += out.String()
				}

				require.Equal(t, "context_lost", findings(t, logged))
				require.Contains(t, logged, site)
			})
		}
	}
}

// guidePublisher is the publisher of docs/adopting.md.
func (f *fixture) guidePublisher() message.Publisher {
	return outboxstore.New(f.work).Publisher(outboxstore.PublisherConfig{AutoCommit: true, SeparateInDryRun: true})
}

// The handler publishes only if it has made the charge, and then fails once. In a dry run, its retry finds the charge.
func TestA29_IdempotentHandlerLosesNoEventInADryRun(t *testing.T) {
	for kind, cfg := range map[string]router.SubscriberConfig{"separate": {}, "shared": {Batch: 4}} {
		for _, mode := range modes[1:] {
			t.Run(kind+"/"+mode, func(t *testing.T) {
				t.Parallel()

				s := newStage(t, "pgx", mode)
				queue := fake.NewQueue(4, 4)
				ids := orders(4)
				events := s.guidePublisher()
				var failed sync.Map
				queue.Send(ids...)

				log := s.serve(t, func(r *router.Router) {
					r.AddConsumerHandler("billing", "orders", router.Configure(queue, cfg), func(msg *message.Message) error {
						ctx := msg.Context()
						charged := false
						err := s.std.QueryRowContext(ctx, `SELECT EXISTS (SELECT FROM charges WHERE order_id = $1)`, msg.UUID).Scan(&charged)
						if err != nil || charged {
							return err
						}

						err = errors.Join(s.exec(ctx, insert(msg.UUID)), events.Publish("events", event(ctx, msg.UUID)))
						if _, again := failed.LoadOrStore(msg.UUID, true); !again {
							return errInjected
						}

						return err
					})
				})

				s.await(t, log, processed, len(ids))
				require.Equal(t, ids, s.committed(t))
				require.Equal(t, ids, s.events(t))
			})
		}
	}
}

// A broker's publisher allows concurrent calls, also while the handler returns and afterward.
func TestA29_DryRunPublishesFromGoroutines(t *testing.T) {
	out := captureDefaultLog(t)
	for _, driver := range []string{"postgres", "mariadb", "pgxpool"} {
		t.Run(driver, func(t *testing.T) {
			s := newStage(t, driver, "dry run")
			ids := orders(16)
			events := s.guidePublisher()
			var all sync.WaitGroup
			published := make(chan struct{}, len(ids))
			delivery, cancel := context.WithCancel(t.Context())
			out.Reset()

			err := s.work.Do(delivery, func(ctx context.Context) error {
				for i, id := range ids {
					all.Go(func() {
						if i == 0 {
							<-delivery.Done()
						}
						assert.NoError(t, events.Publish("events", event(ctx, id)))
						published <- struct{}{}
					})
				}

				<-published
				return nil
			})
			cancel()
			all.Wait()
			require.NoError(t, err)
			require.Equal(t, ids, s.events(t))
			require.Contains(t, out.String(), "context_lost")
		})
	}
}

func TestA29_InboxPublisherWithOwnRejectsALostContext(t *testing.T) {
	onDrivers(t, []string{"postgres"}, func(t *testing.T, f *fixture) {
		events := must(inboxstore.NewPublisher(inboxstore.New(f.work), inboxstore.PublisherConfig{Own: true}))
		queue := fake.NewQueue(1, 1)
		site := nextLine()
		publish := func() error { return events.Publish("events", lostEvent("lost")) }
		queue.Send("order")

		log := f.serve(t, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", queue, func(msg *message.Message) error {
				return errors.Join(publish(), events.Publish("events", event(uow.Detach(msg.Context()), "detached")))
			})
		})

		f.await(t, log, deadRows, 1)
		require.Equal(t, []string{"detached"}, f.events(t))
		require.Equal(t, "context_lost", findings(t, log.String()))
		require.Contains(t, log.String(), site)
	})
}

// vettingStore rejects every message.
type vettingStore struct{ *inboxstore.Store }

func (vettingStore) Accept(context.Context, ...inboxstore.Envelope) ([]inboxstore.Result, error) {
	return nil, errInjected
}

func TestA29_InboxPublisherWithOwnCallsAcceptFirst(t *testing.T) {
	onDrivers(t, []string{"sqlite"}, func(t *testing.T, f *fixture) {
		events := must(inboxstore.NewPublisher(vettingStore{inboxstore.New(f.work)}, inboxstore.PublisherConfig{Own: true}))
		require.ErrorIs(t, events.Publish("events", lostEvent("a")), errInjected)
		require.Empty(t, f.events(t))
	})
}

// The callback holds the pool's only connection, so the separate transaction never begins.
func TestA29_DryRunPublishEndsAfterItsContext(t *testing.T) {
	t.Parallel()

	s := newStage(t, "pgx", "dry run")
	s.pool.SetMaxOpenConns(1)

	err := s.work.Do(t.Context(), func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		cancel()
		return s.guidePublisher().Publish("events", event(ctx, "a"))
	})
	require.ErrorIs(t, err, context.Canceled)
	require.Empty(t, s.events(t))
}
