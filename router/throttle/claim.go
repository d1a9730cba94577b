package throttle

import (
	"context"
	"database/sql"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/base/rowformat"
	"github.com/watermill-inbox/watermill-inbox/internal/base/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/sqlrun"
	"github.com/watermill-inbox/watermill-inbox/internal/tables/storage"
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
	request storage.GateClaim

	row          consumerRow
	now          int64              // the database's time, in microseconds
	rateTime     int64              // the time for the rates; it equals now, except in package routertest
	lockedAt     time.Time          // now, on the local clock
	hasNoBacklog bool               // no tenant has rows before the queue's mark, so the newest rows are the only due ones
	total        usage              // of Config.Total
	tenants      map[string]*tenant // by name
	running      []int64            // the rows that were leased before the claim
	expired      map[int64]bool     // the rows with an expired lease, and whether the start of their delivery was recorded

	leased  []int64 // the rows that this claim has leased
	outcome outcome
}

// consumerRow is a row of inbox_stored_throttles. Its times are in microseconds.
type consumerRow struct {
	used                  float64 // see [usage.stored]
	startedAt, limitedAt  int64   // the times of the last start, and of the last recorded limit
	spareWorkers          int     // of the replica that started last
	lastTenant, limitName string  // the tenant that had the last turn, and the limit that was reached
}

// run leases the messages that the limits allow, and saves the new usage. ctx carries the claim's transaction.
func (c *gatedClaim) run(ctx context.Context) error {
	if err := c.lock(ctx); err != nil {
		return err
	}

	// The search changes c.row. save compares it with this copy, to skip an unnecessary write.
	stored := c.row
	c.rewind(ctx)

	if err := c.clean(ctx, c.rateTime); err != nil {
		return err
	}

	if err := c.countRunning(ctx); err != nil {
		return err
	}

	// Tenants take turns. The main queue, that of accepted messages, stores the last turn in the consumer's row,
	// which all replicas share. The row has room for only one turn, so the retry queue keeps its own in the gate.
	s := &tenantSearch{gatedClaim: c, turn: &c.lastTenant}
	if c.isMain() {
		s.turn = &c.row.lastTenant
	}

	if err := s.run(ctx); err != nil {
		return err
	}

	c.outcome = outcomeOf(s)

	// Once a whole cycle through the tenants has started nothing, outcomeOf delays the next search.
	if c.total.started > 0 {
		c.productive = true
	} else if s.endsCycle() {
		c.productive = false
	}

	return c.save(ctx, stored)
}

// lock locks and reads the consumer's row, and restores the usage of the total rule from it.
//
// The statement creates a missing row, and reads the database's time after the wait for the lock. lock also sets
// the claim's three times: now, rateTime and lockedAt.
func (c *gatedClaim) lock(ctx context.Context) error {
	r := &c.row
	var ignored string // the last column only changes settings
	_, err := c.db.Row(ctx, "lock", []any{c.cfg.Consumer},
		&r.used, &r.startedAt, &r.spareWorkers, &r.lastTenant, &r.limitName, &r.limitedAt, &c.now, &ignored)
	if err != nil {
		return err
	}

	c.lockedAt = time.Now()
	c.rateTime = c.now
	if step := testhook.In[testhook.Step](ctx); step != nil {
		c.rateTime = step.Now().UnixMicro()
	}

	c.total.restore(r.used, c.rateTime-r.startedAt)
	return nil
}

// rewind moves the tenants' marks back, so that the search includes the rows that were added since the previous
// claim. It also advances the queue's own mark, and sets c.hasNoBacklog.
func (c *gatedClaim) rewind(ctx context.Context) {
	from, full := c.request.Mark(c.now)

	// A full claim forgets what earlier claims have learned, and so reads all leases and all rows. Under package
	// routertest every claim is full, because the harness does not repeat a claim that has found nothing.
	if full || testhook.In[testhook.Step](ctx) != nil {
		c.countedAt = 0
	}
	if c.countedAt == 0 || !c.marksTenants {
		c.marks = marks{}
	}

	c.marks.rewind(from)
	c.hasNoBacklog = from > 0 && c.marks.earliest() == from
}

// leasesQuery returns a statement that finds the leased rows. Rule.Running depends on the result, so it must be exact.
//
// A full claim reads all leases. Any other claim reads only two kinds: those that the previous claim knew, and those
// that another gate has taken since. Such a gate has changed the consumer's row, and its leases end after the previous
// claim, whatever their duration. The leases of a replica without a throttle may count only from the next full claim.
func (c *gatedClaim) leasesQuery() (statement string, args []any) {
	statement, marked := c.statement("leases")
	if !marked || c.countedAt == 0 {
		return "leases", []any{c.queue, c.now}
	}

	limitsRunning := c.cfg.Total.Running > 0 || c.cfg.PerTenant != nil
	otherGateStarted := c.row.startedAt != c.startedAt
	endsAfter := sql.NullInt64{Int64: c.countedAt, Valid: limitsRunning && otherGateStarted}
	knownLeases := append([]int64{}, c.counted...) // a nil slice would be encoded as null

	return statement, []any{c.queue, c.now, sqlrun.JSON(knownLeases), endsAfter}
}

// countRunning adds the leased rows of both queues to the usage of the total rule and of their tenants.
//
// It also takes over this queue's expired leases, and lists them in c.expired and c.leased, so that the subscriber
// can end them without a delivery. Those rows keep their slots until the subscriber releases them, because a lease
// can be renewed until it is taken over.
func (c *gatedClaim) countRunning(ctx context.Context) error {
	statement, args := c.leasesQuery()
	err := c.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var seq int64
		var name, owner string
		var expired bool
		if err := scan(&seq, &name, &owner, &expired); err != nil {
			return err
		}

		c.running = append(c.running, seq)
		c.total.running++
		c.tenant(name).running++

		if expired {
			// The owner of a lease has this suffix until the start of the delivery is recorded.
			c.expired[seq] = !strings.HasSuffix(owner, rowformat.ClaimedSuffix)
		}

		return nil
	})
	if err != nil {
		return err
	}

	c.leased, err = c.lease(ctx, "leased", slices.Collect(maps.Keys(c.expired)))
	if err != nil {
		return err
	}

	slices.Sort(c.leased) // the subscriber expects each ordering key in order
	return nil
}

// tenant returns the claim's state for the named tenant, and creates it on first use.
func (c *gatedClaim) tenant(name string) *tenant {
	if c.tenants[name] == nil {
		c.tenants[name] = &tenant{name: name}
	}
	return c.tenants[name]
}

// room returns how many more messages the claim can start.
func (c *gatedClaim) room() int {
	return min(c.total.room(), min(c.request.Workers, maxStarts)-c.total.started)
}

// lease leases those of the rows in seqs that still have the given state, and that no other transaction has locked.
//
// state is "accepted" for rows that start, and "leased" for expired leases that are taken over. lease returns the
// rows that it got, and passes the content of each to request.Read.
func (c *gatedClaim) lease(ctx context.Context, state string, seqs []int64) ([]int64, error) {
	if len(seqs) == 0 {
		return nil, nil
	}

	// An owner with ClaimedSuffix means that a row is leased, but that its delivery has not started. A gate leases
	// rows only for free workers, so it omits the suffix, and thereby records the start in the same statement.
	owner := strings.TrimSuffix(c.request.Owner, rowformat.ClaimedSuffix)
	leaseEnd := c.now + c.request.Lease.Microseconds()
	args := []any{c.queue, c.now, sqlrun.JSON(seqs), state, owner, c.request.Receipt, leaseEnd}

	return sqlrun.All(ctx, c.db, "lease", args, func(scan sqlrun.Scan) (int64, error) {
		return c.request.Read(scan)
	})
}

// readRates restores the usage of the tenants whose rule has a rate.
func (c *gatedClaim) readRates(ctx context.Context, tenants []*tenant) error {
	var names []string
	for _, t := range tenants {
		if t.rule.Starts > 0 {
			names = append(names, t.name)
		}
	}

	if len(names) == 0 {
		return nil
	}

	return c.db.Each(ctx, "rates", []any{c.cfg.Consumer, sqlrun.JSON(names)}, func(scan sqlrun.Scan) error {
		var name string
		var used float64
		var startedAt int64
		if err := scan(&name, &used, &startedAt); err != nil {
			return err
		}

		c.tenant(name).restore(used, c.rateTime-startedAt)
		return nil
	})
}

// save writes the consumer's row if it differs from stored, and the changed rates.
func (c *gatedClaim) save(ctx context.Context, stored consumerRow) error {
	r := &c.row
	if c.total.changed() {
		r.used = c.total.stored()
		r.startedAt = c.rateTime
		r.spareWorkers = c.request.Workers - c.total.started
	}

	// Record the first limit that was reached. A throttled consumer reaches a limit in most claims, so if nothing
	// else in the row has changed, the limit is written at most once per second.
	if limit := slices.Index(c.outcome.reached[:], true); limit >= 0 {
		isStale := c.now-r.limitedAt > time.Second.Microseconds()
		if *r != stored || isStale {
			r.limitName = limitNames[limit]
			r.limitedAt = c.now
		}
	}

	if *r != stored {
		_, err := c.db.Exec(ctx, "save",
			c.cfg.Consumer, r.used, r.startedAt, r.spareWorkers, r.lastTenant, r.limitName, r.limitedAt)
		if err != nil {
			return err
		}
	}

	return c.saveRates(ctx)
}

// saveRates writes the usage of each tenant whose rate the claim has changed.
func (c *gatedClaim) saveRates(ctx context.Context) error {
	type rate struct {
		Tenant  string  `json:"tenant"`
		Used    float64 `json:"used"`
		Expires int64   `json:"expires"`
	}

	var rates []rate
	for _, t := range c.tenants {
		if t.rule.Starts > 0 && t.changed() {
			// The row can be purged once the rate has refilled. Rounding that time up to a minute spares most updates
			// a change of the index.
			refilled := time.UnixMicro(c.rateTime).Add(t.until(t.rule.burst() + t.excess))
			expires := refilled.Truncate(time.Minute).Add(time.Minute)
			rates = append(rates, rate{Tenant: t.name, Used: t.stored(), Expires: expires.UnixMicro()})
		}
	}

	if len(rates) == 0 {
		return nil
	}

	_, err := c.db.Exec(ctx, "save_rates", c.cfg.Consumer, c.rateTime, sqlrun.JSON(rates))
	return err
}
