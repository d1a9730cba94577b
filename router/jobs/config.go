package jobs

import (
	"cmp"
	"context"
	"fmt"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

// These are the maximum of inboxstore.SubscriberConfig.Workers, and the default of its Batch.
const (
	maxWorkers       = 10_000
	defaultClaimSize = 50
)

// Config holds the settings of a job's handler. The zero value uses all defaults. Other settings, such as the lease and
// the timeout, come from router.Config.Accepted.
type Config struct {
	// Consumer is the name under which the jobs are stored. Set it to the former name when you rename the handler or
	// add router.Config.Service, so that waiting jobs still run.
	//
	// Defaults to the handler's name, prefixed with router.Config.Service.
	Consumer string
	// Mode selects how the handler runs. Use [router.Leased] if it calls a remote service.
	//
	// Defaults to [router.Transactional].
	Mode router.Mode
	// Batch is the maximum number of jobs that share a transaction; see [router.SubscriberConfig.Batch]. It cannot be
	// combined with Limit or TenantLimit.
	//
	// Defaults to 1.
	Batch int
	// Retry overrides the router's retry settings; see [router.SubscriberConfig.Retry].
	Retry router.Retry
	// OnDead runs in the transaction that marks a job as dead. It replaces router.Config.OnDead.
	OnDead middleware.DeadHook
	// Workers limits the jobs that run in one replica, from 1 to 10,000.
	//
	// Defaults to four times Batch if that is above 1. Otherwise the default is that of [throttle.Config.Workers] for a
	// job with a limit, and router.Config.Accepted.Workers for any other.
	Workers int
	// Limit limits the rate and concurrency of the jobs across all replicas. It needs the tables of package throttle;
	// see [throttle.Config.Total].
	//
	// Defaults to no limit.
	Limit throttle.Rule
	// TenantLimit returns such a limit for one tenant; see [throttle.Config.PerTenant].
	//
	// Defaults to no limit.
	TenantLimit func(tenant string) throttle.Rule
}

// handlerConfig returns the settings that the router applies.
func (c Config) handlerConfig() router.SubscriberConfig {
	return router.SubscriberConfig{
		Consumer:    c.Consumer,
		Mode:        c.Mode,
		Batch:       c.Batch,
		Retry:       c.Retry,
		OnDead:      c.OnDead,
		EnableInbox: router.On, // even if the router turns it off for its brokers
	}
}

// newSubscriber returns the subscriber that delivers the jobs of consumer. Its handler's topic must be consumer.
func (c Config) newSubscriber(routerConfig router.Config, consumer string) (message.Subscriber, error) {
	if c.Workers < 0 || c.Workers > maxWorkers {
		return nil, fmt.Errorf("Config.Workers is %d; use 1 to %d, or 0 for the default", c.Workers, maxWorkers)
	}

	if c.Limit != (throttle.Rule{}) || c.TenantLimit != nil {
		limits := throttle.Config{Consumer: consumer, Total: c.Limit, PerTenant: c.TenantLimit, Workers: c.Workers}
		subscriber, err := throttle.NewSubscriber(routerConfig.Inbox, limits)
		if err != nil {
			return nil, fmt.Errorf("apply Config.Limit and TenantLimit: %w", err)
		}
		return subscriber, nil
	}

	// The subscriber inherits every field that stays unset from the router.
	settings := inboxstore.SubscriberConfig{Workers: c.Workers}
	if c.Batch > 1 {
		// Shared transactions fill only with four times Batch in flight. The router rejects a Batch above the maximum.
		settings.Workers = cmp.Or(c.Workers, 4*min(c.Batch, inboxstore.MaxBatch))
	}

	// A subscriber leases at most two claims, so the default claim size would leave further workers idle.
	if routerConfig.Accepted.Batch == 0 {
		settings.Batch = max(defaultClaimSize, (settings.Workers+1)/2)
	}

	return inboxstore.NewSubscriber(routerConfig.Inbox, settings)
}

// invalidSubscriber makes the router's startup fail with err, because [Add] returns no error.
type invalidSubscriber struct{ err error }

func (s invalidSubscriber) Subscribe(context.Context, string) (<-chan *message.Message, error) {
	return nil, s.err
}

func (invalidSubscriber) Close() error { return nil }
