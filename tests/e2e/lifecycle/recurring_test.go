package lifecycle_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/watermill-inbox/watermill-inbox/inbox"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// A phase starts tickOffset after a multiple of tickUnit, so no tick coincides with it or is exactly a minute late. The offset also
// exceeds the 5 s that a resume may take.
const tickUnit, tickOffset = 20 * time.Second, 7 * time.Second

// phase is a period with a constant number of replicas.
type phase struct {
	Replicas int
	Paused   bool // the schedule's topic
	Length   time.Duration
}

type tickPlan struct {
	Period  time.Duration
	CatchUp int
	Phases  []phase
}

// TestF4_RecurringMatchesModel starts and stops replicas on the fake clock. It uses the memory store, because the ticks of an SQL
// store follow the database's clock.
func TestF4_RecurringMatchesModel(t *testing.T) {
	counts := coverage{}
	rapid.Check(withoutDrawLog{t}, func(rt *rapid.T) {
		p := tickPlan{Period: pick(rt, tickUnit, time.Minute), CatchUp: pick(rt, 0, 2, 5)}
		for range 1 + index(rt, 3) {
			p.Phases = append(p.Phases, phase{pick(rt, 1, 1, 2), oneIn(rt, 4), tickUnit * pick[time.Duration](rt, 1, 2, 4)})
			if !oneIn(rt, 4) {
				p.Phases = append(p.Phases, phase{Length: tickUnit * pick[time.Duration](rt, 1, 4, 7, 100)})
			}
		}
		p.Phases = append(p.Phases, phase{Replicas: 1, Length: tickUnit})
		var got [][]time.Duration
		synctest.Test(t, func(t *testing.T) { got = p.run(t) })
		require.Equal(rt, p.predict(counts), got, "%+v", p)
	})
	counts.require(t, "tick", "caught up", "skipped", "paused", "several replicas")
}

// predict returns the ticks that each phase publishes, as offsets from midnight.
func (p tickPlan) predict(counts coverage) (published [][]time.Duration) {
	var missed, outbox []time.Duration
	now := tickOffset
	for _, ph := range p.Phases {
		var ticks []time.Duration
		for tick := now.Truncate(p.Period) + p.Period; tick < now+ph.Length; tick += p.Period {
			ticks = append(ticks, tick)
		}
		if ph.Replicas == 0 {
			missed, published, now = append(missed, ticks...), append(published, nil), now+ph.Length
			continue
		}
		for i, tick := range missed {
			if now-tick < time.Minute || len(missed)-i <= max(p.CatchUp, 1) {
				outbox = append(outbox, tick)
				counts["caught up"]++
			} else {
				counts["skipped"]++
			}
		}
		missed, outbox, now = nil, append(outbox, ticks...), now+ph.Length
		if counts["tick"] += len(ticks); ph.Replicas > 1 {
			counts["several replicas"] += len(ticks)
		}
		if ph.Paused {
			counts["paused"] += len(outbox)
			published = append(published, nil)
		} else {
			published, outbox = append(published, outbox), nil
		}
	}
	return published
}

// run is the system's counterpart of predict. Published rows are deleted, so the outbox cannot hide a tick that is appended twice.
func (p tickPlan) run(t *testing.T) (published [][]time.Duration) {
	outbox, sink := outboxstore.NewMemory(uow.NewMemory()), &tickSink{midnight: time.Now()}
	cron := map[time.Duration]string{tickUnit: "*/20 * * * * *", time.Minute: "* * * * *"}[p.Period]
	time.Sleep(tickOffset)
	for _, ph := range p.Phases {
		_, err := outbox.Resume(t.Context(), outputTopic)
		require.NoError(t, err)
		if ph.Paused {
			_, err = outbox.Pause(t.Context(), inbox.Pause{Name: outputTopic})
			require.NoError(t, err)
		}
		ctx, stop := context.WithCancel(t.Context())
		var replicas sync.WaitGroup
		for range ph.Replicas {
			r, err := router.New(router.Config{
				Outbox: outbox, Publisher: sink, Forwarder: outboxstore.ForwarderConfig{DeleteForwarded: true},
				Recurring: []router.Recurring{{Name: "report", Cron: cron, Topic: outputTopic, CatchUp: p.CatchUp}},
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
		slices.Sort(sink.ticks)
		published, sink.ticks = append(published, sink.ticks), nil
	}
	return published
}

type tickSink struct {
	midnight time.Time // the start of the fake clock
	mu       sync.Mutex
	ticks    []time.Duration
}

func (s *tickSink) Publish(_ string, messages ...*message.Message) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, msg := range messages {
		tick, _ := router.Tick(msg)
		s.ticks = append(s.ticks, tick.Sub(s.midnight))
	}
	return nil
}

func (s *tickSink) Close() error { return nil }
