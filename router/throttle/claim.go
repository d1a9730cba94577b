package throttle

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/storage"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/storage/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
)

// This file has the transaction in which a throttled queue leases its next messages. A start is the beginning of a
// delivery, and a rate limits the starts per period. A slot is the right to run one message under Rule.Running.
//
// A mark is the due time from which a search reads rows, so that it skips old index entries. Marks can miss a row,
// so the queue periodically requests a full claim, which ignores them; see [marks].

// gatedClaim is one transaction of a gate. It locks the consumer's row, so the replicas claim one at a time.
// The leased rows are the running messages, so no slot can leak.
//
// The names of statements refer to dialect/*/throttle.sql.
type gatedClaim struct {
	*gate
	request storage.GateClaim // from the queue: its free workers, the lease to take, and callbacks

	row           consumerRow
	now           int64              // the database's time, in microseconds
	rateTime      int64              // the time for the rates; it equals now, except in package routertest
	localLockTime time.Time          // now, on the local clock
	hasNoBacklog  bool               // no tenant has rows before the queue's mark, so only new rows can be due
	totalUsage    usage              // of Config.Total
	tenants       map[string]*tenant // by name
	runningRows   []int64            // the rows that were leased before the claim
	expiredLeases map[int64]bool     // by row: whether the start of its delivery was recorded

	leased  []int64      // the rows that this claim has leased
	outcome claimOutcome // the limits that were reached, and what follows for the time of the next claim
}

// consumerRow is a row of inbox_stored_throttles. Its times are in microseconds.
type consumerRow struct {
	usedTokens             float64 // the starts that the total rate had not refilled at lastStartAt
	lastStartAt, limitedAt int64   // the times of the last start, and of the last recorded limit
	spareWorkers           int     // the free workers that the replica with the last start had left; see standbyDelayOf
	lastTenant, limitName  string  // the tenant that had the last turn, and the limit that was reached
}

// run leases the messages that the limits allow, and saves the new usage. ctx carries the claim's transaction.
func (c *gatedClaim) run(ctx context.Context) error {
	if err := c.lockConsumerRow(ctx); err != nil {
		return err
	}

	// The search changes c.row. saveUsage compares it with this copy, to skip an unnecessary write.
	stored := c.row
	c.rewindMarks(ctx)

	if err := c.purgeInactiveTenants(ctx, c.rateTime); err != nil {
		return err
	}

	if err := c.countRunningAndTakeOverExpired(ctx); err != nil {
		return err
	}

	// Tenants take turns. The main queue, that of accepted messages, stores the last turn in the consumer's row,
	// which all replicas share. The row has room for only one turn, so the retry queue keeps its own in the gate.
	s := &tenantSearch{gatedClaim: c, lastTurn: &c.lastTenant}
	if c.isMainQueue() {
		s.lastTurn = &c.row.lastTenant
	}

	if err := s.run(ctx); err != nil {
		return err
	}

	c.outcome = outcomeOf(s)

	// Record for later claims whether searching pays off. A cycle through all tenants can take many claims. If a cycle
	// ends without a start, and startedThisCycle is already false, outcomeOf delays the next search.
	if c.totalUsage.started > 0 {
		c.startedThisCycle = true
	} else if s.endsCycle() {
		c.startedThisCycle = false
	}

	return c.saveUsage(ctx, stored)
}

// lockConsumerRow locks and reads the consumer's row, and restores the usage of the total rule from it.
//
// The statement creates a missing row, and reads the database's time after the wait for the lock. lockConsumerRow also
// sets the claim's three times: now, rateTime and localLockTime.
func (c *gatedClaim) lockConsumerRow(ctx context.Context) error {
	r := &c.row
	var ignored string // on PostgreSQL, the last column changes the planner settings and a timeout
	_, err := c.db.Row(ctx, "lock_throttle", []any{c.cfg.Consumer},
		&r.usedTokens, &r.lastStartAt, &r.spareWorkers, &r.lastTenant, &r.limitName, &r.limitedAt, &c.now, &ignored)
	if err != nil {
		return err
	}

	c.localLockTime = time.Now()

	// Under package routertest, the rates refill on the test's clock. Leases and due times stay on the database's.
	c.rateTime = c.now
	if step := testhook.In[testhook.Step](ctx); step != nil {
		c.rateTime = step.Now().UnixMicro()
	}

	c.totalUsage.restore(r.usedTokens, c.rateTime-r.lastStartAt)
	return nil
}

// rewindMarks moves the tenants' marks back, so that the search includes the rows that were added since the previous
// claim. It also advances the queue's own mark, and sets c.hasNoBacklog.
func (c *gatedClaim) rewindMarks(ctx context.Context) {
	// from is the earliest due time of the rows that were added since the last call.
	from, full := c.request.AdvanceMark(c.now)

	// A full claim forgets what earlier claims have learned, and so reads all leases and all rows. Under package
	// routertest every claim is full, because the harness does not repeat a claim that has found nothing.
	if full || testhook.In[testhook.Step](ctx) != nil {
		c.leasesReadAt = 0
	}

	// Empty marks skip no row. They are also used if the database sorts tenants in another order than Go does.
	if c.leasesReadAt == 0 || !c.sortsLikeGo {
		c.marks = marks{}
	}

	c.marks.rewind(from)

	// A mark of 0 skips nothing, so it says nothing about older rows. Otherwise, if no tenant's mark is before from,
	// only the new rows can be due.
	c.hasNoBacklog = from > 0 && c.marks.earliest() == from
}

// leasesQuery returns a statement that finds the leased rows of both queues. Rule.Running depends on the result, so it
// must be exact.
//
// A full claim reads all leases. Any other claim avoids old index entries by reading only two kinds. The first kind are
// the leases that the previous claim knew. The second are those that another gate has taken since. The statement finds
// those by their end, which must be later than the previous claim.
//
// A replica without a throttle does not change the consumer's row, so its leases may count only from the next full
// claim.
func (c *gatedClaim) leasesQuery() (statement string, args []any) {
	statement, marked := c.chooseStatement("list_leases")
	if !marked || c.leasesReadAt == 0 {
		return "list_leases", []any{c.queue, c.now}
	}

	// A NULL endsAfter skips the search for the second kind. That search is needless if no rule can limit the running
	// messages, or if the time of the last start is still the one that this gate saw.
	limitsRunning := c.cfg.Total.Running > 0 || c.cfg.PerTenant != nil
	otherGateStarted := c.row.lastStartAt != c.seenLastStartAt
	endsAfter := sql.NullInt64{Int64: c.leasesReadAt, Valid: limitsRunning && otherGateStarted}
	knownLeases := append([]int64{}, c.knownLeases...) // a nil slice would be encoded as null

	return statement, []any{c.queue, c.now, sqlrun.JSON(knownLeases), endsAfter}
}

// countRunningAndTakeOverExpired adds the leased rows of both queues to c.runningRows, and to the usage of the total
// rule and of their tenants.
//
// It takes over this queue's expired leases, and lists them in c.expiredLeases and c.leased, so that
// the subscriber can end them without a delivery. Those rows still count as running in this claim. Their owner can
// renew a lease until it is taken over, so an expired lease does not prove that its slot is free.
func (c *gatedClaim) countRunningAndTakeOverExpired(ctx context.Context) error {
	statement, args := c.leasesQuery()
	err := c.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var seq int64
		var tenantName, owner string
		var expired bool
		if err := scan(&seq, &tenantName, &owner, &expired); err != nil {
			return err
		}

		c.runningRows = append(c.runningRows, seq)
		c.totalUsage.running++
		c.ensureTenant(tenantName).running++

		if expired {
			// The owner has ClaimedSuffix until the start of the delivery is recorded, so true means started.
			c.expiredLeases[seq] = !strings.HasSuffix(owner, rowformat.ClaimedSuffix)
		}

		return nil
	})
	if err != nil {
		return err
	}

	c.leased, err = c.lease(ctx, stateLeased, slices.Collect(maps.Keys(c.expiredLeases)))
	if err != nil {
		return err
	}

	slices.Sort(c.leased) // the subscriber expects each ordering key in order
	return nil
}

func (c *gatedClaim) ensureTenant(name string) *tenant {
	if c.tenants[name] == nil {
		c.tenants[name] = &tenant{name: name}
	}
	return c.tenants[name]
}

// allowedStarts returns how many more messages this claim may start, given the total rule, the free workers and
// maxStartsPerClaim.
func (c *gatedClaim) allowedStarts() int {
	roomInClaim := min(c.request.FreeWorkers, maxStartsPerClaim) - c.totalUsage.started
	return min(c.totalUsage.allowedStarts(), roomInClaim)
}

// The states in which a claim leases a row, in either queue.
const (
	stateUnclaimed = "accepted" // the row starts
	stateLeased    = "leased"   // its expired lease is taken over
)

// lease leases those of the rows in seqs that still have the given state, and that no other transaction has locked.
//
// It sets their owner, lease token and lease end, and increments their attempt column. It returns the rows that it got,
// and passes the content of each to request.ScanRow, which decodes it for the queue.
func (c *gatedClaim) lease(ctx context.Context, state string, seqs []int64) ([]int64, error) {
	if len(seqs) == 0 {
		return nil, nil
	}

	// An owner with ClaimedSuffix means that a row is leased, but that its delivery has not started. A gate leases
	// rows only for free workers, so it omits the suffix, and thereby records the start in the same statement.
	owner := strings.TrimSuffix(c.request.Owner, rowformat.ClaimedSuffix)
	leaseEnd := c.now + c.request.Lease.Microseconds()
	args := []any{c.queue, c.now, sqlrun.JSON(seqs), state, owner, c.request.LeaseToken, leaseEnd}

	return sqlrun.All(ctx, c.db, "claim_rows", args, func(scan sqlrun.Scan) (int64, error) {
		return c.request.ScanRow(scan)
	})
}

// restoreTenantRates reads the stored rates of those tenants whose rule has a rate, and restores their usage. A tenant
// without a stored rate has used nothing.
func (c *gatedClaim) restoreTenantRates(ctx context.Context, tenants []*tenant) error {
	var names []string
	for _, t := range tenants {
		if t.rule.Starts > 0 {
			names = append(names, t.name)
		}
	}

	if len(names) == 0 {
		return nil
	}

	return c.db.Each(ctx, "list_rates", []any{c.cfg.Consumer, sqlrun.JSON(names)}, func(scan sqlrun.Scan) error {
		var name string
		var used float64
		var startedAt int64
		if err := scan(&name, &used, &startedAt); err != nil {
			return err
		}

		c.ensureTenant(name).restore(used, c.rateTime-startedAt)
		return nil
	})
}

// saveUsage writes the consumer's row if it differs from stored, and the changed rates.
func (c *gatedClaim) saveUsage(ctx context.Context, stored consumerRow) error {
	r := &c.row
	if c.totalUsage.needsSaving() {
		r.usedTokens = c.totalUsage.tokensToSave()
		r.lastStartAt = c.rateTime
		r.spareWorkers = c.request.FreeWorkers - c.totalUsage.started
	}

	// Record the first limit that was reached, which operators see for as long as limitedAt is recent. A throttled
	// consumer reaches a limit in most claims, so if nothing else in the row has changed, the limit is written at most
	// once per second.
	if limit := slices.Index(c.outcome.limitReached[:], true); limit >= 0 {
		isStale := c.now-r.limitedAt > time.Second.Microseconds()
		if *r != stored || isStale {
			r.limitName = limitNames[limit]
			r.limitedAt = c.now
		}
	}

	if *r != stored {
		_, err := c.db.Exec(ctx, "save_throttle",
			c.cfg.Consumer, r.usedTokens, r.lastStartAt, r.spareWorkers, r.lastTenant, r.limitName, r.limitedAt)
		if err != nil {
			return err
		}
	}

	return c.saveRates(ctx)
}

// saveRates inserts or updates a row of inbox_stored_rates for each tenant that has a rate and whose usage has changed.
// Later claims, also those of other replicas, read those rows with restoreTenantRates.
func (c *gatedClaim) saveRates(ctx context.Context) error {
	type rate struct {
		Tenant  string  `json:"tenant"`
		Used    float64 `json:"used"`
		Expires int64   `json:"expires"`
	}

	var rates []rate
	for _, t := range c.tenants {
		if t.rule.Starts > 0 && t.needsSaving() {
			// The row can be purged once the rate has refilled completely, because a missing row means the same.
			// Rounding that time up to a minute spares most updates a change of the index.
			refilled := time.UnixMicro(c.rateTime).Add(t.timeUntilTokens(t.rule.burst() + t.excessTokens))
			expires := refilled.Truncate(time.Minute).Add(time.Minute)
			rates = append(rates, rate{Tenant: t.name, Used: t.tokensToSave(), Expires: expires.UnixMicro()})
		}
	}

	if len(rates) == 0 {
		return nil
	}

	_, err := c.db.Exec(ctx, "save_rates", c.cfg.Consumer, c.rateTime, sqlrun.JSON(rates))
	return err
}
