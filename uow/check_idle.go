package uow

import (
	"database/sql"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/watermill-inbox/watermill-inbox/internal/db/health"
)

// Thresholds for IdleWarning. It warns if the pool's idle limit closes more than maxClosedPerSecond
// connections per second, and at least one per ten transactions. This must last for several
// periods, because a pool also closes connections when the load drops.
const (
	idleSamplePeriod             = 5 * time.Second
	wastefulPeriodsBeforeWarning = 3 // consecutive periods
	maxClosedPerSecond           = 5 // connections per second
)

// idleChurnDetector detects a database/sql pool that keeps closing connections and opening new ones.
type idleChurnDetector struct {
	db      *sql.DB
	txCount atomic.Int64 // number of transactions begun

	mu              sync.Mutex
	sampledAt       time.Time // time of the last sample
	txCountAtSample int64     // txCount at that time
	closedAtSample  int64     // the pool's MaxIdleClosed at that time
	wastefulPeriods int       // consecutive periods above the thresholds
	hasWarned       bool
}

// IdleWarning returns a warning if a database/sql pool keeps closing connections because its idle
// limit is too low. This is common with concurrent handlers and Go's default of 2 idle connections.
//
// It compares pool statistics between calls, so call it every few seconds, as the router does. It
// returns the warning at most once. It never warns about other pools, such as pgxpool, which have
// no idle limit.
func (a internalAPI) IdleWarning() (warning health.Warning, found bool) {
	if a.work.Validate() != nil {
		return health.Warning{}, false
	}
	std, ok := a.work.beginner.(stdBeginner)
	if !ok {
		return health.Warning{}, false
	}
	return std.idleChurn.sample(time.Now())
}

// sample compares the pool's statistics with those of the previous sample, and stores them for the next. It does
// nothing until idleSamplePeriod has passed since the previous sample. It returns the warning once, after
// wastefulPeriodsBeforeWarning consecutive periods above the thresholds.
func (i *idleChurnDetector) sample(now time.Time) (warning health.Warning, found bool) {
	i.mu.Lock()
	defer i.mu.Unlock()

	elapsed := now.Sub(i.sampledAt)
	if i.hasWarned || elapsed < idleSamplePeriod {
		return health.Warning{}, false
	}

	isFirstSample := i.sampledAt.IsZero()
	stats := i.db.Stats()
	txCount := i.txCount.Load()
	transactions := txCount - i.txCountAtSample
	closed := stats.MaxIdleClosed - i.closedAtSample

	i.sampledAt = now
	i.txCountAtSample = txCount
	i.closedAtSample = stats.MaxIdleClosed

	closesOnePerTen := 10*closed >= transactions
	closesOften := float64(closed) > maxClosedPerSecond*elapsed.Seconds()

	// The first sample has no predecessor, so its counts cover the pool's whole life and prove nothing.
	if isFirstSample || !closesOnePerTen || !closesOften {
		i.wastefulPeriods = 0
		return health.Warning{}, false
	}

	i.wastefulPeriods++
	if i.wastefulPeriods < wastefulPeriodsBeforeWarning {
		return health.Warning{}, false
	}

	i.hasWarned = true
	remedy := "call SetMaxOpenConns and SetMaxIdleConns on the pool, both with the number of messages handled concurrently plus a few spare connections"
	if stats.MaxOpenConnections > 0 {
		remedy = fmt.Sprintf("call SetMaxIdleConns(%d) on the pool to match SetMaxOpenConns", stats.MaxOpenConnections)
	}

	cause := fmt.Sprintf("the pool's idle limit is too low: in the last %s, %d transactions began and %d reusable connections were closed",
		elapsed.Round(time.Second), transactions, closed)
	return health.Warning{Check: "idle connections", Cause: cause, Remedy: remedy}, true
}
