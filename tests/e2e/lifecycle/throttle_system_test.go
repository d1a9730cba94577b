//go:build extended

package lifecycle_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/jmoiron/sqlx"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/testlog"
	"github.com/watermill-inbox/watermill-inbox/migrate"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

const throttledConsumer = "charge"

// claimTriggers log each claim with the database's time. A handler starts at an unknown time after its claim.
var claimTriggers = map[string]string{
	"sqlite": `CREATE TRIGGER log_claim AFTER UPDATE ON inbox_stored WHEN OLD.state = 'accepted' AND NEW.state = 'leased'
		BEGIN INSERT INTO claims VALUES (NEW.message_id, NEW.tenant_id, NEW.lease_until); END`,
	"mariadb": `CREATE TRIGGER log_claim AFTER UPDATE ON inbox_stored FOR EACH ROW IF OLD.state = 'accepted' AND NEW.state = 'leased'
		THEN INSERT INTO claims VALUES (NEW.message_id, NEW.tenant_id, NEW.lease_until); END IF`,
	"postgres": `CREATE FUNCTION log_claim() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
			INSERT INTO claims VALUES (NEW.message_id, NEW.tenant_id, extract(epoch FROM NEW.lease_until) * 1000000); RETURN NULL; END $$;
		CREATE TRIGGER log_claim AFTER UPDATE ON inbox_stored FOR EACH ROW WHEN (OLD.state = 'accepted' AND NEW.state = 'leased')
		EXECUTE FUNCTION log_claim()`,
}

func newThrottleDatabase(t *testing.T, engine string) *harness.Database {
	db := databases.Fresh(t, engine)
	require.NoError(t, migrate.Throttle(t.Context(), db.DB, db.Dialect))
	for _, statement := range []string{"CREATE TABLE claims (id text, tenant text, expiry bigint)", claimTriggers[engine]} {
		_, err := db.Exec(statement)
		require.NoError(t, err)
	}
	db.Tables = append(db.Tables, "claims", "inbox_stored_rates", "inbox_stored_throttles")
	return db
}

// throttleSystem runs one sequence on several routers.
type throttleSystem struct {
	throttleModel
	ctx      context.Context
	db       *sqlx.DB
	log      *testlog.Logger
	replicas []*throttleReplica
	erasures map[string]int // by the first letter of a tenant
}

type throttleReplica struct {
	inbox  *inboxstore.Store
	broker *broker
	stop   func() error
}

// runThrottled runs a sequence on an empty database. It returns the violations, with the history.
func runThrottled(ctx context.Context, db *harness.Database, cfg throttleConfig, steps ...throttleStep) (err error) {
	s := &throttleSystem{cfg: cfg, ctx: ctx, db: sqlx.NewDb(db.DB, db.Engine), log: testlog.New(), erasures: map[string]int{}}
	for range cfg.Replicas {
		r := &throttleReplica{inbox: inboxstore.New(uow.New(db.Beginner, db.Dialect)), stop: func() error { return nil }}
		err = errors.Join(err, s.launch(r))
		s.replicas = append(s.replicas, r)
	}
	if err == nil {
		err = s.run(steps)
	}

	for _, r := range s.replicas {
		err = errors.Join(err, r.stop())
	}
	if err == nil {
		err = s.checkStored()
	}

	if err = errors.Join(append(s.violations, err)...); err != nil {
		return fmt.Errorf("%w\n%+v\n%s\n%s", err, cfg, strings.Join(s.history, "\n"), s.log)
	}

	return nil
}

func (s *throttleSystem) run(steps []throttleStep) error {
	for _, step := range slices.Concat(steps, []throttleStep{{name: "drain"}}) {
		s.locked(func() { s.logf("%s", step.name) })
		if err := throttleOperations[step.name](s, step); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}

		if err := s.awaitStarts(step.starts); err != nil {
			return err
		}
	}

	return nil
}

func (s *throttleSystem) launch(replica *throttleReplica) error {
	sub, err := throttle.NewSubscriber(replica.inbox, throttle.Config{
		Consumer: throttledConsumer, Total: s.cfg.Total, Workers: s.cfg.Workers,
		PerTenant: func(tenant string) throttle.Rule {
			time.Sleep(s.cfg.ClaimDelay)
			return s.cfg.ruleOf(tenant)
		},
	})
	if err != nil {
		return err
	}

	r, err := router.New(router.Config{
		Inbox: replica.inbox, OnDead: writeHookEffect,
		Retry: router.Retry{Pauses: []time.Duration{5 * time.Millisecond}, MaxAttempts: s.cfg.MaxAttempts},
		// No lease expires, so a leaked slot makes the sequence stuck.
		Accepted: inboxstore.SubscriberConfig{Poll: 20 * time.Millisecond, Lease: 10 * time.Minute},
	}, s.log)
	if err != nil {
		return err
	}

	r.AddConsumerHandler(throttledConsumer, throttledConsumer, router.Configure(sub, router.SubscriberConfig{Mode: s.cfg.Mode}), s.handle)
	replica.broker = newBroker()
	r.AddConsumerHandler(capture, capture, configureIntake(replica.broker, s.cfg.Intake), throttle.Intake(replica.inbox, throttledConsumer, s.describe))
	var process system
	replica.stop = process.stop

	return process.launch(r)
}

func (s *throttleSystem) describe(e *outboxstore.Envelope) error {
	s.locked(func() {
		want := s.job(idOf(e.Message)).envelope()
		e.Tenant = want.Tenant
		e.OrderingKey = want.OrderingKey
		e.DueAt = want.DueAt
	})
	return nil
}

// hookEffects is added to a message's number, to tell the effect of its dead hook from that of its handler.
const hookEffects = 1000

func writeHookEffect(ctx context.Context, dead inbox.Dead) error {
	n, err := strconv.Atoi(dead.MessageID)
	return errors.Join(err, writeEffect(ctx, hookEffects+n))
}

func (s *throttleSystem) handle(msg *message.Message) error {
	j := s.start(strings.TrimPrefix(msg.UUID, "copy of "))
	select {
	case <-time.After(j.work):
	case <-msg.Context().Done():
	}

	if s.cfg.Mode == router.Leased {
		return s.finish(j)
	}

	n, err := strconv.Atoi(j.id)
	return errors.Join(err, writeEffect(msg.Context(), n), s.finish(j))
}

// await polls the locked model until done is true, or no message can start.
func (s *throttleSystem) await(what string, done func() bool) error {
	return testutil.Poll(what, func() error {
		var active []*job
		s.locked(func() {
			if !done() {
				active = s.where(s.active)
			}
		})

		if len(active) > 0 {
			return fmt.Errorf("stuck: %v can start", active)
		}
		return nil
	}, testutil.Within(*timeout), testutil.Every(time.Millisecond)) // a handler runs for only milliseconds
}

func (s *throttleSystem) awaitStarts(n int) error {
	s.locked(func() { n += s.starts })
	return s.await("further handlers to start", func() bool { return s.starts >= n })
}

func (s *throttleSystem) isStoredAs(j *job, state inbox.State) (bool, error) {
	found, err := s.replicas[0].inbox.Find(s.ctx, inboxstore.Lookup{Consumer: throttledConsumer, MessageID: j.id})
	return slices.ContainsFunc(found, func(f inbox.Finding) bool { return f.State == state }), err
}

// checkStored compares the database with the model, after the routers have stopped.
func (s *throttleSystem) checkStored() error {
	var claims []loggedClaim
	var effects, unfinished, want []string
	if err := errors.Join(
		s.db.Select(&claims, "SELECT * FROM claims ORDER BY expiry"),
		s.db.Select(&effects, "SELECT run FROM effects"),
		s.db.Select(&unfinished, "SELECT message_id FROM inbox_stored WHERE state IN ('accepted', 'leased')"),
	); err != nil {
		return err
	}

	s.checkClaims(claims)
	if len(unfinished) > 0 {
		s.failf("state: %v are unfinished", unfinished)
	}

	for _, j := range s.jobs {
		if ok, err := s.isStoredAs(j, j.state); !ok {
			return errors.Join(err, fmt.Errorf("state: %s is not %s", j.id, j.state))
		}

		if j.state == inbox.StateHandled && s.cfg.Mode != router.Leased {
			want = append(want, j.id)
		}

		n, _ := strconv.Atoi(j.id)

		// Cancel and Erase can finish a message between its last failure and the transaction of its death.
		if hook := strconv.Itoa(hookEffects + n); j.died && (j.state != inbox.StateCanceled || slices.Contains(effects, hook)) {
			want = append(want, hook)
		}
	}

	slices.Sort(effects)
	slices.Sort(want)

	if !slices.Equal(effects, want) {
		s.failf("effects: got %v, want %v", effects, want)
	}

	return nil
}
