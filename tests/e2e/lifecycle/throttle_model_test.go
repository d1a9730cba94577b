//go:build extended

package lifecycle_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/middleware"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
)

var errOverRunning, errOverRate = errors.New("too many handlers"), errors.New("too many claims")

// job is a message of a throttled consumer.
type job struct {
	id, tenant, key string
	work            time.Duration // of each run
	failures        int           // runs that fail before a run succeeds
	permanent       bool          // each failure makes the message dead
	scheduled       bool          // not due within the sequence
	backdated       bool          // due before the marks of earlier claims
	intake          bool          // arrives from a broker, with an idempotency key
	retry           bool          // failed once as a broker message, so it is in the retry queue; has no ordering key

	state          inbox.State // accepted, dead, handled or canceled
	runs, attempts int         // a replay resets attempts
	running        bool
	died           bool // at least once, so the dead hook commits
	withdrawing    bool // a call of Cancel or Erase has not returned yet
	overtaken      bool // during that call, which must therefore cancel the message
	erased         bool // canceled by Erase, which also accepts a delivery that has started
	leaseEnded     bool // by Erase, in leased mode; by rule 6, its handler then holds no slot
	finalClaims    int  // its claims when it was canceled
}

// throttleModel checks each handler run as it starts. Operations overlap with the runs, so they must lock the model.
type throttleModel struct {
	cfg throttleConfig

	mu         sync.Mutex
	jobs       []*job // in the order of their keys
	starts     int
	history    []string
	violations []error
}

func (m *throttleModel) locked(fn func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fn()
}

func (m *throttleModel) logf(format string, args ...any) {
	m.history = append(m.history, time.Now().Format("05.000 ")+fmt.Sprintf(format, args...))
}

func (m *throttleModel) failf(format string, args ...any) {
	err := fmt.Errorf(format, args...)
	m.violations = append(m.violations, err)
	m.logf("    %v", err)
}

func (m *throttleModel) job(id string) *job {
	return m.jobs[slices.IndexFunc(m.jobs, func(j *job) bool { return j.id == id })]
}

func (m *throttleModel) where(match func(*job) bool) []*job {
	return slices.DeleteFunc(slices.Clone(m.jobs), func(j *job) bool { return !match(j) })
}

// blockers returns the unfinished messages before j in its ordering key.
func (m *throttleModel) blockers(j *job) []*job {
	return slices.DeleteFunc(slices.Clone(m.jobs[:slices.Index(m.jobs, j)]), func(other *job) bool {
		return j.key == "" || other.key != j.key || other.state != inbox.StateAccepted
	})
}

// active reports whether j is running, or only a limit, a backoff or a pause delays it.
func (m *throttleModel) active(j *job) bool {
	return j.running || (j.state == inbox.StateAccepted && !j.scheduled && len(m.blockers(j)) == 0)
}

func (m *throttleModel) start(id string) *job {
	m.mu.Lock()
	defer m.mu.Unlock()

	j := m.job(id)
	m.logf("    start %s", id)

	switch {
	case j.running:
		m.failf("doubled: %s runs twice at the same time", id)
	case j.state != inbox.StateAccepted && !j.erased: // see finalClaims
		m.failf("doubled: %s runs in the state %s", id, j.state)
	case j.scheduled:
		m.failf("early: %s runs before its due time", id)
	}

	for _, blocker := range m.blockers(j) {
		blocker.overtaken = true
		if !blocker.withdrawing {
			m.failf("order: %s overtakes %s", id, blocker.id)
		}
	}

	j.running = true
	j.runs = j.runs + 1
	m.starts = m.starts + 1
	m.checkRunning("the consumer", m.cfg.Total, func(*job) bool { return true })
	m.checkRunning("tenant "+j.tenant, m.cfg.ruleOf(j.tenant), func(other *job) bool { return other.tenant == j.tenant })

	return j
}

func (m *throttleModel) checkRunning(scope string, rule throttle.Rule, covers func(*job) bool) {
	running := m.where(func(j *job) bool { return j.running && !j.leaseEnded && covers(j) })
	if rule.Running > 0 && len(running) > rule.Running {
		m.failf("%w: %s runs %v, but Running is %d", errOverRunning, scope, running, rule.Running)
	}
}

func (j *job) String() string { return j.id }

// finish returns the handler's result.
func (m *throttleModel) finish(j *job) (err error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	j.running = false
	j.attempts = j.attempts + 1
	next := inbox.StateAccepted
	switch {
	case j.runs > j.failures:
		next = inbox.StateHandled
	case j.permanent:
		next = inbox.StateDead
		err = middleware.Permanent(errInjected)
	case j.attempts == m.cfg.MaxAttempts:
		next = inbox.StateDead
		err = errInjected
	default:
		err = errInjected
	}

	if j.state != inbox.StateCanceled {
		j.state = next
		j.died = j.died || next == inbox.StateDead
	}

	m.logf("    finish %s: %s", j.id, j.state)
	return err
}

// replay places a dead message last in its ordering key.
func (m *throttleModel) replay(j *job) {
	if j.state != inbox.StateDead {
		m.failf("dead: %s should be %s after %d attempts", j.id, j.state, j.attempts)
	}
	j.state = inbox.StateAccepted
	j.attempts = 0
	m.jobs = append(m.where(func(other *job) bool { return other != j }), j)
}

// loggedClaim is the change of a row from accepted to leased.
type loggedClaim struct {
	ID, Tenant string
	Expiry     int64 // in microseconds; all leases are equally long, so expiries are as far apart as claims
}

// checkClaims checks the claims of a finished sequence, which are sorted by time.
func (m *throttleModel) checkClaims(claims []loggedClaim) {
	byTenant := map[string][]loggedClaim{}
	byID := map[string]int{}
	for _, c := range claims {
		byTenant[c.Tenant] = append(byTenant[c.Tenant], c)
		byID[c.ID]++
	}

	m.checkRate("the consumer", m.cfg.Total, claims)
	for tenant, claims := range byTenant {
		m.checkRate("tenant "+tenant, m.cfg.ruleOf(tenant), claims)
	}

	for _, j := range m.jobs {
		if j.runs > byID[j.id] {
			m.failf("uncounted: %s has %d runs, but %d claims", j.id, j.runs, byID[j.id])
		}
		if j.state == inbox.StateCanceled && byID[j.id] != j.finalClaims {
			m.failf("canceled: %s was claimed afterward", j.id)
		}
	}
}

// checkRate checks the window between every two claims.
func (m *throttleModel) checkRate(scope string, rule throttle.Rule, claims []loggedClaim) {
	if rule.Starts == 0 {
		return
	}

	const roundingError = 1e-6
	rate := float64(rule.Starts) / cmp.Or(rule.Per, time.Second).Seconds()
	burst := cmp.Or(float64(rule.Burst), 1+rate/10)
	for i, first := range claims {
		for n, last := range claims[i:] {
			window := time.Duration(last.Expiry-first.Expiry) * time.Microsecond
			if float64(n+1) > burst+rate*window.Seconds()+roundingError {
				m.failf("%w: %s has %d in %v, from %s to %s, but its rule is %+v", errOverRate, scope, n+1, window, first.ID, last.ID, rule)
				return
			}
		}
	}
}
