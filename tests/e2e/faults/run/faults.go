package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy"
)

// faultKind is one type of failure. Its do function injects the failure, waits, and repairs it. The function draws all
// random values before it blocks, so that they depend only on the seed.
type faultKind struct {
	name string
	do   func(ctx context.Context, h *hand) error
	long bool // injected only by the first hand, to leave time for other faults
}

var faultKinds = []faultKind{
	{name: "processes killed (SIGKILL)", do: func(ctx context.Context, h *hand) error {
		return h.hurt(ctx, 0, func(m *member) { m.signal(syscall.SIGKILL) }, func(*member) {})
	}},
	{name: "processes frozen (SIGSTOP, SIGCONT)", do: func(ctx context.Context, h *hand) error {
		return h.hurt(ctx, 3*lease, func(m *member) { m.signal(syscall.SIGSTOP) }, func(m *member) { m.signal(syscall.SIGCONT) })
	}},
	{name: "connections cut", do: func(ctx context.Context, h *hand) error {
		return h.disturb(ctx, 2*lease, (*proxy.Proxy).Cut, func(p *proxy.Proxy) { _ = p.Restore() })
	}},
	{name: "connections slow", do: func(ctx context.Context, h *hand) error {
		latency := 20 + h.IntN(200) // ms
		return h.disturb(ctx, 2*lease, func(p *proxy.Proxy) {
			_ = p.Hurt("latency", "downstream", map[string]any{"latency": latency, "jitter": latency / 2})
		}, (*proxy.Proxy).Heal)
	}},
	{name: "connections half-open", do: func(ctx context.Context, h *hand) error {
		stream := []string{"upstream", "downstream"}[h.IntN(2)] // the other direction keeps working
		return h.disturb(ctx, 3*lease, func(p *proxy.Proxy) {
			_ = p.Hurt("timeout", stream, map[string]any{"timeout": 0})
		}, (*proxy.Proxy).Heal)
	}},
	{name: "sessions ended", do: func(ctx context.Context, h *hand) error {
		name := h.members[h.IntN(len(h.members))].given.Name
		h.note(name, "now")
		return h.endSessions(ctx, h.site, name)
	}},
	{name: "the database crashes", do: func(ctx context.Context, h *hand) error {
		away := h.draw(lease)
		defer h.everybody(&h.database.Mutex)()
		if err := h.database.Kill(); err != nil {
			return err
		}
		pause(ctx, away)
		return h.database.start(ctx)
	}},
	{name: "RabbitMQ restarts", do: func(ctx context.Context, h *hand) error {
		crash := h.IntN(2) == 0
		began := time.Now()
		defer func() { pause(ctx, time.Since(began)) }() // stay up for as long as the outage lasted, even on a slow machine
		defer h.everybody(&h.rabbitmq.Mutex)()

		end := h.rabbitmq.Stop
		if crash {
			end = h.rabbitmq.Kill
		}

		if err := end(); err != nil {
			return err
		}

		return h.rabbitmq.start(ctx)
	}, long: true},
	{name: "disks full", do: func(ctx context.Context, h *hand) error {
		lasts := h.draw(lease)
		defer h.everybody(&h.disk)()
		if err := h.execute(ctx, `UPDATE disk SET is_full = true`); err != nil {
			return err
		}
		pause(ctx, lasts)
		return h.execute(ctx, `UPDATE disk SET is_full = false`)
	}},
	{name: "tables locked until statements time out", do: func(ctx context.Context, h *hand) error {
		lasts := statementTimeout + h.draw(lease)
		defer h.everybody(&h.table)()
		return h.lockEffects(ctx, h.site, lasts.Seconds())
	}},
}

// hand injects faults sequentially. A trial runs two hands, so that faults overlap.
type hand struct {
	*site
	*rand.Rand
	first bool
	kind  string // name of the current fault
}

// inject injects faults until ctx is canceled. Each pass runs every kind once, in a new order derived from the seed.
func (h *hand) inject(ctx context.Context, count *counter) error {
	for {
		for _, i := range h.Perm(len(faultKinds)) {
			calm := h.draw(lease)
			if faultKinds[i].long && !h.first {
				continue
			}

			h.kind = faultKinds[i].name
			if err := faultKinds[i].do(ctx, h); err != nil {
				return fmt.Errorf("%s: %w", h.kind, err)
			}

			count.add(h.kind, 1)
			pause(ctx, calm)

			if ctx.Err() != nil {
				return nil
			}
		}
	}
}

// note records a fault event for the named process, or for all processes if whom is empty.
func (h *hand) note(whom, what string) { h.history.add(fault, h.kind+": "+what, whom) }

// everybody records the start of a fault that affects all processes, and returns a function that records its end. The
// mutex prevents faults of the same kind from overlapping.
func (h *hand) everybody(only *sync.Mutex) (end func()) {
	only.Lock()
	h.note("", "begins")
	return func() {
		h.note("", "is over")
		only.Unlock()
	}
}

func (h *hand) draw(most time.Duration) time.Duration {
	return time.Duration(h.Int64N(int64(most) + 1))
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// hurt applies a fault to a random process for a random duration.
func (h *hand) hurt(ctx context.Context, most time.Duration, begin, end func(*member)) error {
	m, lasts := h.members[h.IntN(len(h.members))], h.draw(most)
	m.target.Lock()
	defer m.target.Unlock()

	h.note(m.given.Name, "begins")
	begin(m)
	pause(ctx, lasts)
	end(m)
	h.note(m.given.Name, "is over")

	return nil
}

// disturb applies a fault to a random process's database or broker connections for a random duration.
func (h *hand) disturb(ctx context.Context, most time.Duration, begin, end func(*proxy.Proxy)) error {
	way := func(m *member) *proxy.Proxy { return m.toDatabase }
	if h.IntN(2) == 0 {
		way = func(m *member) *proxy.Proxy { return m.toBroker }
	}
	return h.hurt(ctx, most, func(m *member) { begin(way(m)) }, func(m *member) { end(way(m)) })
}
