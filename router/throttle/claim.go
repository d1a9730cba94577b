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

// claim is one transaction of a gate. It locks the consumer's row, so the replicas claim one at a time.
// The leased rows are the running messages, so no slot can leak.
type claim struct {
	*gate
	request storage.GateClaim

	row      consumerRow
	now      int64     // the database's time, in microseconds
	rateTime int64     // equals now, except in package routertest
	lockedAt time.Time // now, on the local clock
	caughtUp bool      // no tenant has rows before the queue's mark
	total    usage
	tenants  map[string]*tenant
	running  []int64        // the rows that were leased before the claim
	expired  map[int64]bool // by row: whether the start of its delivery was recorded

	leased  []int64
	outcome outcome
}

// consumerRow is a row of inbox_stored_throttles.
type consumerRow struct {
	used                  float64
	startedAt, limitedAt  int64
	spareWorkers          int
	lastTenant, limitName string
}

func (c *claim) run(ctx context.Context) error {
	if err := c.lock(ctx); err != nil {
		return err
	}

	stored := c.row
	c.rewind(ctx)

	if err := c.clean(ctx, c.rateTime); err != nil {
		return err
	}

	if err := c.countRunning(ctx); err != nil {
		return err
	}

	s := &search{claim: c, turn: &c.lastTenant}
	if c.isMain() {
		s.turn = &c.row.lastTenant
	}

	if err := s.run(ctx); err != nil {
		return err
	}

	c.outcome = outcomeOf(s)
	c.productive = c.total.started > 0 || (c.productive && !s.endsCycle())
	return c.save(ctx, stored)
}

func (c *claim) lock(ctx context.Context) error {
	r := &c.row
	_, err := c.db.Row(ctx, "lock", []any{c.cfg.Consumer},
		&r.used, &r.startedAt, &r.spareWorkers, &r.lastTenant, &r.limitName, &r.limitedAt, &c.now, new(string))
	c.rateTime = c.now
	c.lockedAt = time.Now()

	if step := testhook.In[testhook.Step](ctx); step != nil {
		c.rateTime = step.Now().UnixMicro()
	}

	c.total.restore(r.used, c.rateTime-r.startedAt)
	return err
}

// rewind makes the search include the rows that were added since the previous claim.
func (c *claim) rewind(ctx context.Context) {
	from, full := c.request.Mark(c.now)
	if full || testhook.In[testhook.Step](ctx) != nil { // routertest does not repeat an empty claim
		c.countedAt = 0
	}
	if c.countedAt == 0 || !c.marksTenants {
		c.marks = marks{}
	}

	c.marks.rewind(from)
	c.caughtUp = from > 0 && c.marks.earliest() == from
}

// leasesQuery returns a statement that finds the leased rows. Running depends on its result, so a hint is not enough.
// A lease is either known from the previous claim, or was taken later by another gate. That gate has
// changed the consumer's row, and its lease ends after the previous claim, whatever its duration.
// The leases of a replica without a throttle may count only from the next full claim.
func (c *claim) leasesQuery() (statement string, args []any) {
	statement, marked := c.statement("leases")
	if !marked || c.countedAt == 0 {
		return "leases", []any{c.queue, c.now}
	}
	limitsRunning := c.cfg.Total.Running > 0 || c.cfg.PerTenant != nil
	endsAfter := sql.NullInt64{Int64: c.countedAt, Valid: limitsRunning && c.row.startedAt != c.startedAt}
	return statement, []any{c.queue, c.now, sqlrun.JSON(append([]int64{}, c.counted...)), endsAfter}
}

// countRunning counts the leased rows, and takes over the expired leases. Those rows keep their slots until
// the subscriber releases them, because a lease can be renewed until it is taken over.
func (c *claim) countRunning(ctx context.Context) error {
	statement, args := c.leasesQuery()
	err := c.db.Each(ctx, statement, args, func(scan sqlrun.Scan) error {
		var seq int64
		var name, owner string
		var expired bool
		err := scan(&seq, &name, &owner, &expired)
		c.running = append(c.running, seq)
		c.total.running++
		c.tenant(name).running++

		if expired {
			c.expired[seq] = !strings.HasSuffix(owner, rowformat.ClaimedSuffix)
		}

		return err
	})
	if err == nil {
		c.leased, err = c.lease(ctx, "leased", slices.Collect(maps.Keys(c.expired)))
		slices.Sort(c.leased) // the subscriber expects each ordering key in order
	}

	return err
}

func (c *claim) tenant(name string) *tenant {
	if c.tenants[name] == nil {
		c.tenants[name] = &tenant{name: name}
	}
	return c.tenants[name]
}

// room returns how many more messages the claim can start.
func (c *claim) room() int {
	return min(c.total.room(), min(c.request.Workers, maxStarts)-c.total.started)
}

// lease leases those of the rows that are still in the state and are not locked.
func (c *claim) lease(ctx context.Context, state string, seqs []int64) ([]int64, error) {
	if len(seqs) == 0 {
		return nil, nil
	}
	r := c.request
	owner := strings.TrimSuffix(r.Owner, rowformat.ClaimedSuffix) // a worker is free, so the lease also records the start
	return sqlrun.All(ctx, c.db, "lease", []any{c.queue, c.now, sqlrun.JSON(seqs), state, owner, r.Receipt, c.now + r.Lease.Microseconds()},
		func(scan sqlrun.Scan) (int64, error) { return r.Read(scan) })
}

// readRates restores the usage of the tenants whose rule has a rate.
func (c *claim) readRates(ctx context.Context, tenants []*tenant) error {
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
		var at int64
		err := scan(&name, &used, &at)
		c.tenant(name).restore(used, c.rateTime-at)
		return err
	})
}

// save writes the consumer's row if it differs from stored, and the changed rates.
func (c *claim) save(ctx context.Context, stored consumerRow) error {
	r := &c.row
	if c.total.changed() {
		r.used = c.total.stored()
		r.startedAt = c.rateTime
		r.spareWorkers = c.request.Workers - c.total.started
	}

	if limit := slices.Index(c.outcome.reached[:], true); limit >= 0 && (*r != stored || c.now-r.limitedAt > time.Second.Microseconds()) {
		r.limitName = limitNames[limit]
		r.limitedAt = c.now
	}

	if *r != stored {
		if _, err := c.db.Exec(ctx, "save", c.cfg.Consumer, r.used, r.startedAt, r.spareWorkers, r.lastTenant, r.limitName, r.limitedAt); err != nil {
			return err
		}
	}

	return c.saveRates(ctx)
}

func (c *claim) saveRates(ctx context.Context) error {
	type rate struct {
		Tenant  string  `json:"tenant"`
		Used    float64 `json:"used"`
		Expires int64   `json:"expires"`
	}

	var rates []rate
	for _, t := range c.tenants {
		if t.rule.Starts > 0 && t.changed() {
			// Rounding up to a minute spares most updates a change of the index.
			refilled := time.UnixMicro(c.rateTime).Add(t.until(t.rule.burst() + t.excess))
			rates = append(rates, rate{t.name, t.stored(), refilled.Truncate(time.Minute).Add(time.Minute).UnixMicro()})
		}
	}

	if len(rates) == 0 {
		return nil
	}

	_, err := c.db.Exec(ctx, "save_rates", c.cfg.Consumer, c.rateTime, sqlrun.JSON(rates))
	return err
}
