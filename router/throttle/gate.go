package throttle

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ThreeDotsLabs/watermill"

	"github.com/watermill-inbox/watermill-inbox/internal/base/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/base/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// gate implements [storage.Gate] for one queue of a consumer. The retry queue has a gate too, because it can
// hold a broker's messages from before the consumer was throttled. Both gates use the same limits.
type gate struct {
	cfg    Config
	queue  string
	db     *sqlrun.Runner
	budget budget
	logger watermill.LoggerAdapter
	count  func(ctx context.Context, limit string)

	marksTenants bool          // see sorts_as_utf8 in throttle.sql
	slotWaiters  *atomic.Int32 // shared by both gates; see shareSlots

	// These describe the previous claim; see [claim.leasesQuery].
	startedAt int64   // of the consumer's row
	countedAt int64   // the database's time, or 0 if the next claim must read all leases
	counted   []int64 // the rows that were leased

	// No limit depends on the remaining fields, so they may differ between replicas.
	pace       storage.Pace
	lastTenant string               // the retry queue's turn; the consumer's row has that of the main queue
	recent     []string             // the tenants that started last, oldest first
	keyCursors map[string]keyCursor // by tenant
	logged     map[string]bool      // the tenants whose rule has failed since the last cleanup
	productive bool                 // a message has started since a search last wrapped around
	cleanAt    time.Time
	marks      marks
}

const (
	cleanEvery = time.Minute
	maxLogged  = 10 // tenants between two cleanups
)

// Claim implements [storage.Gate].
func (g *gate) Claim(ctx context.Context, request storage.GateClaim) ([]int64, error) {
	if backend.Of(g.db.Work()).WaitsForPool(g.cfg.Consumer) { // further messages would wait too, and then start together
		g.pace = storage.Pace{Latest: time.Now().Add(claimGap)}
		return nil, nil
	}

	var c *claim
	err := g.db.OwnPlain(ctx, func(ctx context.Context) error {
		c = &claim{gate: g, request: request, total: usage{rule: g.cfg.Total}, tenants: map[string]*tenant{}, expired: map[int64]bool{}}
		return c.run(ctx)
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return nil, fmt.Errorf("throttle: %w", err)
	}

	for _, seq := range c.leased {
		if started, expired := c.expired[seq]; expired {
			request.Expired(seq, started)
		}
	}

	for limit, reached := range c.outcome.reached {
		if reached {
			g.count(ctx, limitNames[limit])
		}
	}

	if step := testhook.In[testhook.Step](ctx); step != nil {
		step.Refills(g.queue, c.outcome.refill)
	}

	g.pace = c.outcome.pace(c.lockedAt, time.Now())
	g.startedAt = c.row.startedAt
	g.countedAt, g.counted = c.now, slices.Concat(c.running, c.leased)
	g.shareSlots(c)

	return c.leased, nil
}

// shareSlots records whether the gate waits for a slot. While both gates do, they claim at random times.
// The queue whose delivery has freed a slot would otherwise always take it again.
func (g *gate) shareSlots(c *claim) {
	const both = 0b11
	bit := int32(0b01)
	if g.isMain() {
		bit = 0b10
	}

	if !c.outcome.reached[totalRunning] && !c.outcome.reached[tenantRunning] {
		g.slotWaiters.And(^bit)
	} else if g.slotWaiters.Or(bit)|bit == both {
		sinceStart := time.Duration(c.rateTime-c.row.startedAt) * time.Microsecond // slow handlers need fewer claims
		at := time.Now().Add(rand.N(min(max(sinceStart/2, 2*claimGap), 2*takeover)))
		g.pace = storage.Pace{Earliest: at, Latest: at}
	}
}

// Pace implements [storage.Gate].
func (g *gate) Pace() storage.Pace { return g.pace }

// statement returns the variant of a statement that takes marks, if the dialect has it.
func (g *gate) statement(name string) (_ string, marked bool) {
	chosen := g.db.Choose(name+"_marked", name)
	return chosen, chosen != name
}

func (g *gate) isMain() bool { return g.queue == g.cfg.Consumer }

// ruleOf returns the rule of a tenant. ok is false if its messages must wait.
func (g *gate) ruleOf(tenant string) (rule Rule, ok bool) {
	if g.cfg.PerTenant == nil {
		return Rule{}, true
	}

	var err error
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
		if err != nil && !g.logged[tenant] && len(g.logged) < maxLogged {
			g.logged[tenant] = true
			logTenantRuleFailed.Log(g.logger, err, watermill.LogFields{"consumer": g.cfg.Consumer, "tenant": tenant})
		}
	}()

	rule = g.cfg.PerTenant(tenant)
	err = rule.validate("Rule")
	return rule, err == nil
}

// remember makes a tenant the most recent.
func (g *gate) remember(tenant string) {
	g.forget(tenant)
	g.recent = append(g.recent[max(0, len(g.recent)+1-maxRecent):], tenant)
}

func (g *gate) forget(tenant string) {
	g.recent = slices.DeleteFunc(g.recent, func(name string) bool { return name == tenant })
}

// clean deletes the state of inactive tenants, about once a minute. now is the time of the rates.
func (g *gate) clean(ctx context.Context, now int64) error {
	if time.Now().Before(g.cleanAt) {
		return nil
	}

	clear(g.logged)
	maps.DeleteFunc(g.keyCursors, func(_ string, c keyCursor) bool { return time.Since(c.moved) > keepKeyCursors })

	const chunk = 500
	n, err := g.db.Exec(ctx, "purge_rates", g.cfg.Consumer, now, chunk)
	if err == nil && n < chunk {
		g.cleanAt = time.Now().Add(cleanEvery)
	}

	return err
}
