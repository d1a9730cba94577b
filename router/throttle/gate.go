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

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// gate replaces the ordinary claims of one queue of a consumer with claims that obey the limits. It implements
// [storage.Gate], and holds what one claim passes on to the next.
//
// The main queue has the accepted messages. The retry queue has a gate too, because it can hold a broker's messages
// from before the consumer was throttled. Both gates use the same limits.
type gate struct {
	cfg               Config
	queue             string
	db                *sqlrun.Runner
	budget            searchBudget // limits the work of one search
	logger            watermill.LoggerAdapter
	countReachedLimit func(ctx context.Context, limit string) // adds a reached limit to the metric

	sortsLikeGo bool          // the database sorts names as Go does, which marks requires
	slotWaiters *atomic.Int32 // shared by both gates; see shareSlots

	// These describe the previous claim; see [gatedClaim.leasesQuery].
	seenLastStartAt int64   // the time of the last start, as the consumer's row had it
	leasesReadAt    int64   // the database's time, or 0 if the next claim must read all leases
	knownLeases     []int64 // the rows that were leased

	// No limit depends on the remaining fields, so they may differ between replicas.
	pace             storage.ClaimTiming  // when the queue should claim next
	lastTenant       string               // had the retry queue's last turn; see consumerRow for the main queue
	recentTenants    []string             // the tenants that started last, oldest first
	keyCursors       map[string]keyCursor // where the search of each tenant's ordering keys resumes
	loggedTenants    map[string]bool      // the tenants whose rule has failed since the last cleanup
	startedThisCycle bool                 // a message has started since a search last wrapped around
	nextCleanup      time.Time            // when the next cleanup is due
	marks            marks                // the due times from which the searches read each tenant's rows
}

const (
	cleanupInterval  = time.Minute
	maxLoggedTenants = 10 // how many tenants ruleOf logs between two cleanups
)

// Claim leases the messages that the limits allow, in a separate transaction, and returns their rows. After the
// commit, it reports expired leases and reached limits, and sets the time of the next claim. It implements
// [storage.Gate].
func (g *gate) Claim(ctx context.Context, request storage.GateClaim) ([]int64, error) {
	// While handlers wait for a connection, further messages would wait too. They would then all start together,
	// although the rate has counted their starts at different times. Claim nothing, and check again soon.
	if backend.Of(g.db.Work()).WaitsForPool(g.cfg.Consumer) {
		g.pace = storage.ClaimTiming{Latest: time.Now().Add(accumulationTime)}
		return nil, nil
	}

	// The transaction can be retried, so each attempt gets a new gatedClaim. It runs at Read Committed, because the
	// claim locks the consumer's row, and must then see what the previous holder has committed. InNewTxAllowingScans
	// omits the planner settings, which the statement that takes the lock applies itself.
	var c *gatedClaim
	err := g.db.InNewTxAllowingScans(ctx, func(ctx context.Context) error {
		c = &gatedClaim{
			gate:          g,
			request:       request,
			totalUsage:    usage{rule: g.cfg.Total},
			tenants:       map[string]*tenant{},
			expiredLeases: map[int64]bool{},
		}
		return c.run(ctx)
	}, uow.At(sql.LevelReadCommitted))
	if err != nil {
		return nil, fmt.Errorf("throttle: %w", err)
	}

	// c.expiredLeases lists all expired leases that the claim saw. Report only those that it has also taken over.
	for _, seq := range c.leased {
		if started, expired := c.expiredLeases[seq]; expired {
			request.OnExpiredLease(seq, started)
		}
	}

	for limit, reached := range c.outcome.limitReached {
		if reached {
			g.countReachedLimit(ctx, limitNames[limit])
		}
	}

	// Package routertest has no timers, and must know when its clock should stop for the next claim.
	if step := testhook.In[testhook.Step](ctx); step != nil {
		step.Refills(g.queue, c.outcome.untilNextToken)
	}

	g.pace = c.outcome.pace(c.localLockTime, time.Now())

	// The next claim relies on these three fields to read fewer leases, so they change only after the commit.
	g.seenLastStartAt = c.row.lastStartAt
	g.leasesReadAt = c.now
	g.knownLeases = slices.Concat(c.runningRows, c.leased)
	g.shareSlots(c)

	return c.leased, nil
}

// shareSlots keeps one of the consumer's two queues from starving the other. A slot is room for one more message under
// Rule.Running. A finished delivery frees a slot and causes a claim in its own queue, so that queue would always take
// the slot.
//
// shareSlots therefore records in slotWaiters whether this gate waits for a slot. While both gates wait, it replaces
// g.pace with a random time, so that either can be first.
func (g *gate) shareSlots(c *gatedClaim) {
	const (
		retryQueueWaits int32 = 0b01
		mainQueueWaits  int32 = 0b10
		bothWait              = retryQueueWaits | mainQueueWaits
	)
	ownBit := retryQueueWaits
	if g.isMainQueue() {
		ownBit = mainQueueWaits
	}

	waitsForSlot := c.outcome.limitReached[totalRunning] || c.outcome.limitReached[tenantRunning]
	if !waitsForSlot {
		g.slotWaiters.And(^ownBit)
		return
	}

	previous := g.slotWaiters.Or(ownBit)
	if previous|ownBit != bothWait {
		return
	}

	// Slow handlers free slots rarely and need fewer claims, so the window grows with the time since the last start. A
	// random time is on average half of the window away, so the mean wait is between accumulationTime and takeoverTime.
	sinceStart := time.Duration(c.rateTime-c.row.lastStartAt) * time.Microsecond
	window := min(max(sinceStart/2, 2*accumulationTime), 2*takeoverTime)
	at := time.Now().Add(rand.N(window))
	g.pace = storage.ClaimTiming{Earliest: at, Latest: at}
}

// Pace tells the queue when to call Claim next. The queue's usual poll and wakeups cannot know when a rate allows
// another start. It implements [storage.Gate].
func (g *gate) Pace() storage.ClaimTiming { return g.pace }

// chooseStatement returns the variant name_marked, which skips old index entries with the help of [marks], if the
// dialect has it. Otherwise it returns name. The variants take different arguments, so marked tells the caller which to
// pass.
func (g *gate) chooseStatement(name string) (_ string, marked bool) {
	chosen := g.db.FirstAvailable(name+"_marked", name)
	return chosen, chosen != name
}

// isMainQueue reports whether the gate serves the queue of accepted messages, rather than the retry queue.
func (g *gate) isMainQueue() bool { return g.queue == g.cfg.Consumer }

// ruleOf returns the rule of a tenant. If Config.PerTenant panics or returns an invalid rule, ruleOf logs that, and
// ok is false: the tenant's limits are unknown, so its messages must wait.
func (g *gate) ruleOf(tenant string) (rule Rule, ok bool) {
	if g.cfg.PerTenant == nil {
		return Rule{}, true
	}

	rule, err := g.callPerTenant(tenant)
	if err != nil {
		// Every claim asks again, so a tenant is logged only once between two cleanups.
		if !g.loggedTenants[tenant] && len(g.loggedTenants) < maxLoggedTenants {
			g.loggedTenants[tenant] = true
			logTenantRuleFailed.Log(g.logger, err, watermill.LogFields{"consumer": g.cfg.Consumer, "tenant": tenant})
		}
		return rule, false
	}

	return rule, true
}

// callPerTenant calls the application's function, and returns an error for a panic or an invalid rule.
func (g *gate) callPerTenant(tenant string) (rule Rule, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()

	rule = g.cfg.PerTenant(tenant)
	return rule, rule.validate("Rule")
}

// addRecentTenant makes a tenant the most recent, and drops the oldest tenants beyond maxRecentTenants.
//
// A search that cannot list all tenants still offers a turn to the recent ones; see [tenantSearch].
func (g *gate) addRecentTenant(tenant string) {
	g.removeRecentTenant(tenant)

	dropped := max(0, len(g.recentTenants)+1-maxRecentTenants)
	g.recentTenants = append(g.recentTenants[dropped:], tenant)
}

func (g *gate) removeRecentTenant(tenant string) {
	g.recentTenants = slices.DeleteFunc(g.recentTenants, func(name string) bool { return name == tenant })
}

// purgeInactiveTenants deletes the state of inactive tenants, about once a minute: the stored rates that have refilled,
// and the unused cursors. It also lets ruleOf log each tenant again. now is [gatedClaim.rateTime].
func (g *gate) purgeInactiveTenants(ctx context.Context, now int64) error {
	if time.Now().Before(g.nextCleanup) {
		return nil
	}

	clear(g.loggedTenants)
	maps.DeleteFunc(g.keyCursors, func(_ string, c keyCursor) bool {
		return time.Since(c.lastUsed) > keyCursorRetention
	})

	// purge_rates deletes up to chunk of the consumer's rows in inbox_stored_rates that had refilled before now. The
	// number is limited because the claim has locked the consumer's row. A tenant without a stored rate counts as having
	// used nothing, so deleting a refilled rate changes no limit.
	const chunk = 500
	purged, err := g.db.Exec(ctx, "purge_rates", g.cfg.Consumer, now, chunk)
	if err != nil {
		return err
	}

	// After a full chunk, the next claim continues the cleanup.
	if purged < chunk {
		g.nextCleanup = time.Now().Add(cleanupInterval)
	}

	return nil
}
