//go:build extended

package lifecycle_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/internal/testhook"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/harness"
)

// A phase starts tickOffset after a multiple of tickUnit, so no tick coincides with it or is exactly a minute late. The offset also
// exceeds the 5 s that a resume may take.
const tickUnit, tickOffset = 20 * time.Second, 7 * time.Second

var tickExpressions = map[time.Duration][2]string{
	tickUnit:        {"*/20 * * * * *", "0,20,40 * * * * *"},
	time.Minute:     {"* * * * *", "0 0-59 * * 1-12 *"},
	5 * time.Minute: {"*/5 * * * *", "0-55/5 * * * sun-sat"},
}

// phase is a period with a constant number of replicas.
type phase struct {
	Replicas []string // their service names
	Period   time.Duration
	Spelling int  // selects one of the period's expressions
	Paused   bool // the schedule's topic
	Length   time.Duration
}

type tickPlan struct {
	CatchUp int
	Phases  []phase
}

// TestF4_RecurringMatchesModel starts and stops replicas on the fake clock, and changes their service name and expression.
func TestF4_RecurringMatchesModel(t *testing.T) {
	counts := coverage{}
	rapid.Check(harness.WithoutDrawLog(t), func(rt *rapid.T) {
		p := tickPlan{CatchUp: pick(rt, 1, 2, 5)}
		period := time.Duration(0)
		service := ""
		for i := range 2 + index(rt, 3) {
			if i > 0 && !oneIn(rt, 4) {
				p.Phases = append(p.Phases, phase{Length: tickUnit * pick[time.Duration](rt, 1, 4, 7, 100)})
			}
			if i == 0 || oneIn(rt, 3) {
				period = pick(rt, tickUnit, time.Minute, 5*time.Minute)
			}

			replicas := []string{pick(rt, service, "", "shop", "store")}
			if oneIn(rt, 3) { // a rolling deployment
				replicas = append(replicas, service)
			}

			service = replicas[0]
			p.Phases = append(p.Phases, phase{replicas, period, index(rt, 2), oneIn(rt, 4), tickUnit * pick[time.Duration](rt, 1, 2, 4)})
		}

		p.Phases[len(p.Phases)-1].Paused = false
		var got [][]time.Duration
		synctest.Test(t, func(t *testing.T) { got = p.run(t) })
		require.Equal(rt, p.predict(counts), got, "%+v", p)
	})

	counts.require(t, "tick", "caught up", "skipped", "paused", "several replicas", "other service name", "other expression")
}

// predict returns the ticks that each phase publishes, as offsets from midnight.
func (p tickPlan) predict(counts coverage) (published [][]time.Duration) {
	var outbox []time.Duration

	between := func(period, from, until time.Duration) (ticks []time.Duration) {
		for tick := from.Truncate(period) + period; tick < until; tick += period {
			ticks = append(ticks, tick)
		}
		return ticks
	}

	now := tickOffset
	stopped := tickOffset
	last := p.Phases[0]
	for _, ph := range p.Phases {
		if len(ph.Replicas) == 0 {
			published = append(published, nil)
			now = now + ph.Length
			continue
		}

		if !slices.Contains(last.Replicas, ph.Replicas[0]) {
			counts["other service name"]++
		}

		missed := between(ph.Period, stopped, now)
		ticks := between(ph.Period, now, now+ph.Length)

		for i, tick := range missed {
			switch recent := now-tick < time.Minute; {
			case ph.Period != last.Period:
				counts["other expression"]++
				if recent && tick%last.Period == 0 {
					outbox = append(outbox, tick)
				}
			case recent || len(missed)-i <= p.CatchUp:
				outbox = append(outbox, tick)
				counts["caught up"]++
			default:
				counts["skipped"]++
			}
		}

		outbox = append(outbox, ticks...)
		now = now + ph.Length
		last = ph
		stopped = now

		counts["tick"] += len(ticks)
		if len(ph.Replicas) > 1 {
			counts["several replicas"] += len(ticks)
		}

		if ph.Paused {
			counts["paused"] += len(outbox)
			published = append(published, nil)
		} else {
			published = append(published, outbox)
			outbox = nil
		}
	}

	return published
}

// run is the system's counterpart of predict. Published rows are deleted, so the outbox cannot hide a tick that is appended twice.
func (p tickPlan) run(t *testing.T) (published [][]time.Duration) {
	outbox := outboxstore.New(testdb.New(t).Work)
	midnight := time.Now() // the start of the fake clock
	time.Sleep(tickOffset)

	for _, ph := range p.Phases {
		sink := &fake.Publisher{}
		_, err := outbox.Resume(t.Context(), outputTopic)
		require.NoError(t, err)

		if ph.Paused {
			_, err = outbox.Pause(t.Context(), inbox.Pause{Name: outputTopic})
			require.NoError(t, err)
		}

		ctx, stop := context.WithCancel(testhook.With(t.Context(), testhook.Program("example.com/shop")))
		var replicas sync.WaitGroup
		for _, service := range ph.Replicas {
			r, err := router.New(router.Config{
				Service: service, Outbox: outbox, Publisher: sink, Forwarder: outboxstore.ForwarderConfig{DeleteForwarded: true},
				Recurring: []router.Recurring{{Name: "report", Cron: tickExpressions[ph.Period][ph.Spelling], Topic: outputTopic, CatchUp: p.CatchUp}},
			}, nil)
			require.NoError(t, err)

			replicas.Go(func() {
				if err := r.Run(ctx); err != nil {
					t.Error(err)
				}
			})
		}

		time.Sleep(ph.Length)
		stop()
		replicas.Wait()

		var ticks []time.Duration
		for _, msg := range sink.Messages() {
			tick, _ := router.Tick(msg)
			ticks = append(ticks, tick.Sub(midnight))
		}

		slices.Sort(ticks)
		published = append(published, ticks)
	}

	return published
}
