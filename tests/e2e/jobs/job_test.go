package jobs_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/jobs"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

func TestB5_F3_SendScheduleAndCancel(t *testing.T) {
	kinds := map[string]jobs.Config{
		"plain":     {},
		"leased":    {Mode: router.Leased},
		"batch":     {Batch: 10},
		"throttled": {Limit: throttle.Rule{Running: 1}},
	}

	for serviceName, prefix := range map[string]string{"": "", "shop": "shop/"} {
		t.Run("service="+serviceName, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				s.createThrottleTables()
				s.config.Service = serviceName
				h := s.newHarness()
				due := time.Now().Add(time.Hour)

				var immediate, scheduled []string
				for name, cfg := range kinds {
					job := jobs.Add(h.Router, name, s.ship, cfg)
					require.Equal(t, prefix+name, job.Consumer())

					require.NoError(t, send(s, job, order{ID: name + " now"}, jobs.Options{}))
					require.NoError(t, send(s, job, order{ID: name + " later"}, jobs.Options{ID: "later", DueAt: due}))
					require.NoError(t, send(s, job, order{ID: name + " canceled"}, jobs.Options{ID: "canceled", DueAt: due}))
					immediate = append(immediate, name+" now")
					scheduled = append(scheduled, name+" later")

					result, err := job.Cancel(t.Context(), "canceled")
					require.NoError(t, err)
					require.Equal(t, inbox.ChangeResult{InTime: true, State: inbox.StateCanceled}, result)
				}

				require.NoError(t, h.Advance(time.Minute))
				require.ElementsMatch(t, immediate, s.shipped())

				require.NoError(t, h.Advance(time.Hour))
				require.ElementsMatch(t, append(immediate, scheduled...), s.shipped())
			})
		})
	}
}

func TestA15_B14_JobHasItsModeRetriesAndDeadHook(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		h := s.newHarness()
		runs := 0
		var dead []string
		job := jobs.Add(h.Router, "charge", func(ctx context.Context, _ order) error {
			runs++
			if _, err := uow.Tx[*sql.Tx](ctx); err == nil {
				t.Error("the leased job has a transaction")
			}
			return errUnavailable
		}, jobs.Config{
			Mode:  router.Leased,
			Retry: router.Retry{Pauses: []time.Duration{time.Minute, time.Minute}},
			OnDead: func(_ context.Context, d inbox.Dead) error {
				dead = append(dead, d.MessageID)
				return nil
			},
		})

		require.NoError(t, send(s, job, order{}, jobs.Options{ID: "1"}))
		require.ErrorIs(t, h.Advance(time.Hour), errUnavailable)

		require.Equal(t, 3, runs)
		require.Equal(t, []string{"1"}, dead)
	})
}

func TestB18_JobHasItsLimits(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		s.createThrottleTables()
		h := s.newHarness()
		hourly := throttle.Rule{Starts: 1, Per: time.Hour}
		total := jobs.Add(h.Router, "total", s.ship, jobs.Config{Limit: hourly})
		each := jobs.Add(h.Router, "each", s.ship, jobs.Config{TenantLimit: func(string) throttle.Rule { return hourly }})

		for _, tenant := range []string{"a", "a", "b"} {
			require.NoError(t, send(s, total, order{ID: "total"}, jobs.Options{Tenant: tenant}))
			require.NoError(t, send(s, each, order{ID: tenant}, jobs.Options{Tenant: tenant}))
		}

		require.NoError(t, h.Advance(0))
		require.ElementsMatch(t, []string{"total", "a", "b"}, s.shipped())

		require.NoError(t, h.Advance(3*time.Hour))
		require.Len(t, s.shipped(), 6)
	})
}

func TestB1_SenderNeedsNoRunningRouterAndNoSharedType(t *testing.T) {
	type renamedOrder struct{ ID string }

	suite.OnSQL(t, func(t *testing.T, s *service) {
		s.config.Service = "shop"
		h := s.newHarness()
		jobs.Add(h.Router, "ship", s.ship, jobs.Config{})
		sender := jobs.Add[renamedOrder](s.newRouter(), "ship", nil, jobs.Config{})

		require.NoError(t, send(s, sender, renamedOrder{ID: "a"}, jobs.Options{}))
		require.NoError(t, h.Advance(0))

		require.Equal(t, []string{"a"}, s.shipped())
	})
}

// startupError returns the error of a router that must not start.
func startupError(t *testing.T, r *router.Router) error {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return r.Run(ctx)
}

func TestA27_AddingAServiceReportsWaitingJobs(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		former := jobs.Add(s.newRouter(), "ship", s.ship, jobs.Config{})
		require.NoError(t, send(s, former, order{ID: "a"}, jobs.Options{}))
		s.config.Service = "shop"

		prefixed := s.newRouter()
		jobs.Add(prefixed, "ship", s.ship, jobs.Config{})
		require.ErrorContains(t, startupError(t, prefixed), `jobs.Config{Consumer: "ship"}`)

		keepsName := s.newRouter()
		jobs.Add(keepsName, "ship", s.ship, jobs.Config{Consumer: "ship"})
		testutil.Run(t, keepsName)
		testutil.EventuallyEqual(t, "the waiting job", []string{"a"}, s.shipped)
	})
}

func TestA22_InvalidSettingFailsTheStartup(t *testing.T) {
	running := throttle.Rule{Running: 1}
	cases := map[string]struct {
		cfg  jobs.Config
		want string
	}{
		"negative workers":  {cfg: jobs.Config{Workers: -1}, want: `job "ship": Config.Workers is -1; use 1 to 10000`},
		"too many workers":  {cfg: jobs.Config{Workers: 10_001}, want: `job "ship": Config.Workers is 10001`},
		"invalid consumer":  {cfg: jobs.Config{Consumer: "a\x00"}, want: "onsumer"},
		"invalid limit":     {cfg: jobs.Config{Limit: throttle.Rule{Running: -1}}, want: "Config.Limit"},
		"huge batch":        {cfg: jobs.Config{Batch: 5000}, want: "Batch must be between 1 and 1000"},
		"leased batch":      {cfg: jobs.Config{Batch: 10, Mode: router.Leased}, want: "Batch"},
		"throttled batch":   {cfg: jobs.Config{Batch: 10, Limit: running}, want: "cannot use Batch"},
		"throttled retries": {cfg: jobs.Config{Retry: router.Retry{Tries: 2}, Limit: running}, want: "Retry.Tries is 2"},
	}

	suite.OnSQL(t, func(t *testing.T, s *service) {
		s.createThrottleTables()

		for name, c := range cases {
			r := s.newRouter()
			jobs.Add(r, "ship", s.ship, c.cfg)

			require.ErrorContains(t, startupError(t, r), c.want, name)
		}

		r := s.newRouter()
		jobs.Add[order](r, "ship", nil, jobs.Config{})
		require.ErrorContains(t, startupError(t, r), "function")
	})
}

func TestA22_JobNeedsAnInbox(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		s.config = router.Config{UnitOfWork: s.work}
		r := s.newRouter()
		job := jobs.Add(r, "ship", s.ship, jobs.Config{})

		startErr := startupError(t, r)
		_, cancelErr := job.Cancel(t.Context(), "1")

		require.ErrorContains(t, startErr, "Config.Inbox")
		require.ErrorContains(t, cancelErr, "Config.Inbox")
		require.ErrorContains(t, send(s, job, order{}, jobs.Options{}), "Config.Inbox")
	})
}

func TestA22_JobInheritsTheLeaseAndTheMetrics(t *testing.T) {
	const lease = 5 * time.Hour

	suite.OnSQL(t, func(t *testing.T, s *service) {
		reader := sdkmetric.NewManualReader()
		s.config.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
		s.config.Accepted.Lease = lease
		h := s.newHarness()

		var leasedUntil time.Time
		job := jobs.Add(h.Router, "ship", func(ctx context.Context, _ order) error {
			found, err := s.inbox.Find(ctx, inbox.Lookup{MessageID: "1"})
			if len(found) == 1 {
				leasedUntil = found[0].Until
			}
			return err
		}, jobs.Config{Mode: router.Leased})

		require.NoError(t, send(s, job, order{}, jobs.Options{ID: "1"}))
		require.NoError(t, h.Advance(0))

		require.WithinDuration(t, time.Now().Add(lease), leasedUntil, time.Hour)
		testutil.EventuallyNoError(t, "the subscriber's metrics", func() error {
			return findMetric(t.Context(), reader, "watermill_inbox.stored.published")
		})
	})
}

func findMetric(ctx context.Context, reader sdkmetric.Reader, name string) error {
	var collected metricdata.ResourceMetrics
	if err := reader.Collect(ctx, &collected); err != nil {
		return err
	}

	for _, scope := range collected.ScopeMetrics {
		for _, m := range scope.Metrics {
			if m.Name == name {
				return nil
			}
		}
	}
	return fmt.Errorf("no metric is named %s", name)
}

// With the default claim size, a subscriber leases only 100 messages.
func TestA21_A22_JobsInFlightExceedTheDefaultClaims(t *testing.T) {
	const total = 120
	configs := map[string]jobs.Config{"batch": {Batch: total}, "workers": {Workers: total}}

	for name, cfg := range configs {
		t.Run(name, func(t *testing.T) {
			suite.OnSQL(t, func(t *testing.T, s *service) {
				r := s.newRouter()
				var transactions sync.Map
				job := jobs.Add(r, "ship", func(ctx context.Context, o order) error {
					tx, err := uow.Tx[*sql.Tx](ctx)
					if err != nil {
						return err
					}

					transactions.Store(tx, true)
					return uow.AfterCommit(ctx, func() { _ = s.ship(ctx, o) })
				}, cfg)

				var inFlight atomic.Int64
				proceed := make(chan struct{})
				release := sync.OnceFunc(func() { close(proceed) })
				defer release()
				job.Handler.AddMiddleware(func(next message.HandlerFunc) message.HandlerFunc {
					return func(msg *message.Message) ([]*message.Message, error) {
						inFlight.Add(1)
						<-proceed
						return next(msg)
					}
				})

				require.NoError(t, s.work.Do(t.Context(), func(ctx context.Context) error {
					for range total {
						if err := job.Send(ctx, order{}, jobs.Options{}); err != nil {
							return err
						}
					}
					return nil
				}))
				testutil.Run(t, r)

				testutil.EventuallyEqual(t, "the jobs in flight", total, inFlight.Load)
				release()
				testutil.EventuallyEqual(t, "the shipped orders", total, func() int { return len(s.shipped()) })

				count := 0
				for range transactions.Range {
					count++
				}
				require.Equal(t, cfg.Batch > 1, count < total, "whether the jobs shared their %d transactions", count)
			})
		})
	}
}

// countingInbox has only the methods of router.Inbox, which lacks Cancel.
type countingInbox struct {
	router.Inbox
	accepted *atomic.Int64
}

func (c countingInbox) Accept(ctx context.Context, envelopes ...inboxstore.Envelope) ([]inboxstore.Result, error) {
	c.accepted.Add(1)
	return c.Inbox.Accept(ctx, envelopes...)
}

func TestA17_JobsWorkOnAWrappedStore(t *testing.T) {
	suite.OnSQL(t, func(t *testing.T, s *service) {
		var accepted atomic.Int64
		s.config.Inbox = countingInbox{Inbox: s.inbox, accepted: &accepted}

		requireChainAndCancel(t, s)

		require.EqualValues(t, 3, accepted.Load())
	})
}

func TestA17_JobsWorkOnATestDatabase(t *testing.T) {
	work := testdb.New(t).Work
	s := &service{t: t, work: work, config: router.Config{Inbox: inboxstore.New(work)}}
	s.log = testlog.New()

	requireChainAndCancel(t, s)
}

// requireChainAndCancel sends two leased jobs, and cancels one. The other sends a third job.
func requireChainAndCancel(t *testing.T, s *service) {
	r := s.newRouter()
	ship := jobs.Add(r, "ship", s.ship, jobs.Config{})
	charge := jobs.Add(r, "charge", func(ctx context.Context, o order) error {
		return ship.Send(ctx, o, jobs.Options{})
	}, jobs.Config{Mode: router.Leased, Workers: 1})

	require.NoError(t, send(s, charge, order{ID: "canceled"}, jobs.Options{ID: "1"}))
	require.NoError(t, send(s, charge, order{ID: "a"}, jobs.Options{ID: "2"}))
	result, err := charge.Cancel(t.Context(), "1")
	require.NoError(t, err)
	require.True(t, result.InTime)

	testutil.Run(t, r)
	testutil.EventuallyEqual(t, "the shipped orders", []string{"a"}, s.shipped)
}

func TestA22_NilJobNamesTheFix(t *testing.T) {
	for name, job := range map[string]*jobs.Job[order]{"nil": nil, "empty": {}} {
		t.Run(name, func(t *testing.T) {
			sendErr := job.Send(t.Context(), order{}, jobs.Options{})
			_, cancelErr := job.Cancel(t.Context(), "1")

			require.ErrorContains(t, sendErr, "jobs.Add")
			require.ErrorContains(t, cancelErr, "jobs.Add")
			require.PanicsWithError(t, sendErr.Error(), func() { job.Webhook(verify, describe) })
			require.Empty(t, job.Consumer())
		})
	}
}

func TestB1_C1_OptionsReachTheMessage(t *testing.T) {
	opts := jobs.Options{ID: "1", Tenant: "acme", IdempotencyKey: "key", OrderingKey: "account", Metadata: message.Metadata{"a": "b"}}

	suite.OnSQL(t, func(t *testing.T, s *service) {
		h := s.newHarness()
		var received []*message.Message
		record := func(ctx context.Context) error {
			received = append(received, jobs.Message(ctx))
			return nil
		}
		job := jobs.Add(h.Router, "ship", func(ctx context.Context, o order) error {
			return errors.Join(record(ctx), middleware.OnComplete(ctx, record), jobs.Publish(ctx, s.outbox, "shipped", o, opts))
		}, jobs.Config{Mode: router.Leased})

		require.NoError(t, send(s, job, order{ID: "a"}, opts))
		require.NoError(t, h.Advance(0))

		// The handler and its completion get the job. The broker gets the event.
		require.Len(t, received, 2)
		require.Len(t, h.Published("shipped"), 1)
		for _, msg := range append(received, h.Published("shipped")...) {
			require.Equal(t, "1", msg.UUID)
			require.Equal(t, "b", msg.Metadata.Get("a"))
			require.JSONEq(t, `{"ID": "a", "Payment": ""}`, string(msg.Payload))
		}

		for _, table := range []string{"inbox_stored", "outbox_messages"} {
			var stored outboxstore.Envelope
			row := s.db.QueryRow("SELECT tenant_id, idempotency_key, ordering_key, content_type FROM " + table)
			require.NoError(t, row.Scan(&stored.Tenant, &stored.IdempotencyKey, &stored.OrderingKey, &stored.ContentType))

			want := outboxstore.Envelope{Tenant: "acme", IdempotencyKey: "key", OrderingKey: "account", ContentType: "application/json"}
			require.Equal(t, want, stored, table)
		}

		require.Nil(t, jobs.Message(t.Context()))
	})
}
