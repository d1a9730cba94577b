package throttle

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/broker"
	"github.com/watermill-inbox/watermill-inbox/internal/observe/telemetry"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/schema"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/router/internal/throttled"
)

const (
	minDefaultWorkers = 16
	maxWorkers        = 10_000
)

// Config describes a throttled consumer. Other settings, such as the lease and the logger, come from
// router.Config.Accepted. Its Batch and BatchBytes do not apply, because the limits determine the size of a claim.
type Config struct {
	// Consumer is the consumer whose stored messages are delivered, whatever their topic. It is not
	// prefixed with router.Config.Service. Required.
	Consumer string
	// Total limits the messages of all tenants together. Defaults to no limit.
	Total Rule
	// PerTenant returns the rule for a tenant. Messages without a tenant share the tenant "". If the
	// function panics or its rule is invalid, that tenant's messages wait, and an error is logged.
	//
	// It is called often, while the claims of all replicas wait. It must be safe for concurrent use, and
	// must not block or query the database.
	//
	// By default, tenants take turns without separate limits.
	PerTenant func(tenant string) Rule
	// Workers limits the messages that run in one replica, from 1 to 10,000.
	//
	// Defaults to router.Config.Accepted.Workers if that is set, and otherwise to twice Total.Running, and at least 16.
	Workers int
}

func (c Config) validate() error {
	errs := []error{c.Total.validate("throttle: Config.Total")}

	if problem := rowformat.ConsumerProblem(c.Consumer); problem != "" {
		errs = append(errs, errors.New("throttle: Config.Consumer "+problem+"; set it to the consumer of the accepted messages"))
	}
	if c.Workers < 0 || c.Workers > maxWorkers {
		errs = append(errs, fmt.Errorf("throttle: Config.Workers is %d; use 1 to %d, or 0 for the default", c.Workers, maxWorkers))
	}

	return errors.Join(errs...)
}

// defaultWorkers returns the number of workers if neither c nor the router sets one.
func (c Config) defaultWorkers() int {
	// Running is limited before it is doubled, so that the result stays within maxWorkers.
	twiceRunning := 2 * min(c.Total.Running, maxWorkers/2)
	return max(minDefaultWorkers, twiceRunning)
}

// NewSubscriber returns a subscriber that delivers a consumer's stored messages within its limits. store
// must be the router's inbox. NewSubscriber does not connect to its database.
//
// The subscriber serves one handler of a router.Router, and ignores the handler's topic. Wrap it in
// router.Configure for settings such as leased mode. The handler has no immediate retries. The router does
// not start if the tables are missing, or if a setting would break a limit.
func NewSubscriber(store inboxstore.Acceptor, cfg Config) (message.Subscriber, error) {
	stored, err := inboxstore.NewSubscriber(store, inboxstore.SubscriberConfig{})
	if err := errors.Join(cfg.validate(), err); err != nil {
		return nil, err
	}

	db := sqlrun.New(store.UnitOfWork(), "throttle.sql")
	if err := db.Err(); err != nil {
		return nil, fmt.Errorf("throttle: %w", err)
	}

	return &subscriber{Subscriber: stored, cfg: cfg, db: db}, nil
}

// subscriber is an inbox subscriber whose claims are made by a [gate] for each queue, which leases only the
// messages that the limits allow.
type subscriber struct {
	broker.Wrapper // of an inboxstore.Subscriber
	cfg            Config
	db             *sqlrun.Runner
}

// ThrottledConsumer tells the router's startup checks the consumer, before Subscribe is called.
func (s *subscriber) ThrottledConsumer() string { return s.cfg.Consumer }

// Subscribe registers the handler as throttled with its router, checks the tables, and starts to deliver the
// consumer's stored messages of every topic.
func (s *subscriber) Subscribe(ctx context.Context, _ string) (<-chan *message.Message, error) {
	router, ok := throttled.RegisterConsumer(ctx, s.cfg.Consumer)
	if !ok {
		return nil, errors.New("throttle: the subscriber needs a router from router.New; add it to such a router, and let any wrapper pass on the context of Subscribe")
	}
	if router.Work != s.db.Work() {
		return nil, errors.New("throttle: the store and the router use different units of work; pass the router's inbox to NewSubscriber")
	}

	if err := s.checkTables(ctx); err != nil {
		return nil, err
	}

	sortsLikeGo, err := s.sortsAsUTF8(ctx)
	if err != nil {
		return nil, err
	}

	cfg := s.cfg
	cfg.Workers = cmp.Or(cfg.Workers, router.Accepted.Workers, cfg.defaultWorkers())

	// The gate alone decides how many rows a claim leases, up to the number of free workers. The subscriber's own
	// limits on the rows and bytes of one claim, Batch and BatchBytes, must therefore not be lower.
	settings := router.Accepted
	settings.Workers = cfg.Workers
	settings.Batch = cfg.Workers
	settings.BatchBytes = math.MaxInt64

	// Package routertest runs one message at a time. It does not repeat an empty claim, so a gate's search for tenants
	// that can start a message must not stop early and leave the remaining tenants to the next claim.
	searchBudget := defaultBudget
	if testhook.In[testhook.Driver](ctx) != nil {
		settings.Batch = 1
		searchBudget = unlimitedBudget
	}

	// The consumer has two queues, for accepted messages and for retries, and each gets a gate. The gates share
	// slotWaiters, which has one bit for each gate that waits for room under Rule.Running. [gate.shareSlots] reads it
	// to keep one queue from starving the other.
	var slotWaiters atomic.Int32
	reachedLimitCounter := telemetry.NewThrottled(settings.MeterProvider, s.cfg.Consumer, limitNames[:]...)
	newGate := func(queue string) storage.Gate {
		return &gate{
			cfg:               cfg,
			queue:             queue,
			db:                s.db,
			budget:            searchBudget,
			logger:            settings.Logger,
			countReachedLimit: reachedLimitCounter,
			sortsLikeGo:       sortsLikeGo,
			slotWaiters:       &slotWaiters,
			keyCursors:        map[string]keyCursor{},
			loggedTenants:     map[string]bool{},
		}
	}

	stored := backend.Of(s.Subscriber.(*inboxstore.Subscriber))
	return stored.SubscribeGated(ctx, s.cfg.Consumer, settings, router.DeliveryAllowed, newGate)
}

// checkTimeout limits each check at startup.
const checkTimeout = 10 * time.Second

// sortsAsUTF8 reports whether the database sorts tenant names as Go does. [marks] computes ranges of names in Go and
// passes them to SQL, so with another order a search could skip a tenant's rows. If the result is false, the gates
// keep no marks per tenant. It is always false on MySQL and SQLite, which use no marks.
func (s *subscriber) sortsAsUTF8(ctx context.Context) (sorts bool, err error) {
	if !s.db.Has("sorts_as_utf8") {
		return false, nil
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	if _, err := s.db.RowInReadTx(ctx, "sorts_as_utf8", nil, &sorts); err != nil {
		return false, fmt.Errorf("throttle: check the database's encoding: %w", err)
	}

	return sorts, nil
}

// checkTables returns an error unless the throttle's tables and indexes exist, and this process can use the tables.
func (s *subscriber) checkTables(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	var installed bool
	if _, err := s.db.RowInReadTx(ctx, "is_installed", nil, &installed); err != nil {
		return fmt.Errorf("throttle: check the tables: %w", err)
	}

	if !installed {
		return errors.New("throttle: its tables or indexes are missing; run `watermill-inbox migrate throttle`, or call migrate.Throttle")
	}

	if err := schema.Check(ctx, s.db.Work(), schema.Needs{Throttle: true}); err != nil {
		return fmt.Errorf("throttle: cannot use its tables: %w", err)
	}

	return nil
}
