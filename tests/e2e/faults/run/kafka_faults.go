package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// faultLists returns the kinds of faults that each hand injects.
func (k *kafkaSite) faultLists(t trial) [][]faultKind {
	kill := faultKind{name: "processes killed (SIGKILL)", do: k.onMember(k.killMember)}
	processes := []faultKind{
		kill,
		{name: "processes frozen beyond the session timeout", do: k.onMember(func(ctx context.Context, m *member, d time.Duration) error {
			m.signal(syscall.SIGSTOP)
			defer m.signal(syscall.SIGCONT)
			defer pause(ctx, d) // the other processes take over meanwhile
			pause(ctx, k.Session)
			return k.awaitMembership(ctx, m, false)
		})},
		{name: "processes restarted gracefully", do: k.onMember(func(ctx context.Context, m *member, d time.Duration) error {
			defer m.start()
			defer pause(ctx, d)
			return m.finish(ctx)
		})},
	}

	brokers := []faultKind{
		{name: "brokers killed (SIGKILL)", do: k.killBroker},
		{name: "brokers frozen until they lost their partitions", do: k.freezeBroker},
	}

	switch {
	case k.cluster != nil && t.switches:
		return [][]faultKind{{kill}, brokers[:1]}
	case k.cluster != nil:
		return [][]faultKind{processes, brokers}
	case t.switches:
		return nil
	case k.fake != nil:
		processes = append(processes, faultKind{name: "leader changes of all partitions", do: k.moveLeaders})
	}

	return [][]faultKind{processes, processes}
}

// injectFaults runs the hands and the switch of clients concurrently. It returns when t.messages orders are
// committed, the switch is complete, and every kind of fault has occurred.
func (k *kafkaSite) injectFaults(ctx context.Context, t trial) error {
	group, ctx := errgroup.WithContext(ctx)
	if t.switches {
		group.Go(func() error { return k.switchClients(ctx, t) })
	}

	missing := func(kind faultKind) bool { return k.counts.get(kind.name) == 0 }
	for i, kinds := range k.faultLists(t) {
		h := &hand{site: k.site, Rand: t.random(1 + uint64(i))}
		complete := func() bool { return k.orders.Load() >= t.messages && !slices.ContainsFunc(kinds, missing) }
		group.Go(func() error {
			for {
				for _, kind := range h.Perm(len(kinds)) {
					// Progress sets the pace, so that a slow machine also processes messages between faults.
					for next := k.orders.Load() + h.Int64N(t.messages/12); k.orders.Load() < next && !complete() && ctx.Err() == nil; {
						pause(ctx, 50*time.Millisecond)
					}

					if complete() || ctx.Err() != nil {
						return ctx.Err()
					}

					h.kind = kinds[kind].name
					if err := kinds[kind].do(ctx, h); err != nil {
						return fmt.Errorf("%s: %w", h.kind, err)
					}

					k.counts.add(h.kind, 1)
				}
			}
		})
	}

	return group.Wait()
}

func (k *kafkaSite) awaitOrders(ctx context.Context, n int64) {
	for k.orders.Load() < n && ctx.Err() == nil {
		pause(ctx, 50*time.Millisecond)
	}
}

// onMember applies a fault of a random duration to a random process, once that process has partitions.
func (k *kafkaSite) onMember(apply func(context.Context, *member, time.Duration) error) func(context.Context, *hand) error {
	return func(ctx context.Context, h *hand) error {
		m, delay, lasts := k.members[h.IntN(len(k.members))], h.draw(time.Second), h.draw(k.Session)
		m.target.Lock()
		defer m.target.Unlock()

		if err := k.awaitMembership(ctx, m, true); err != nil {
			return err
		}

		pause(ctx, delay) // the other fault may start a rebalance meanwhile
		h.note(m.given.Name, "begins")
		defer h.note(m.given.Name, "is over")

		return apply(ctx, m, lasts)
	}
}

// killMember kills m, and waits for its replacement. On the trial's cluster, it chooses a moment when m has uncommitted effects.
func (k *kafkaSite) killMember(ctx context.Context, m *member, _ time.Duration) error {
	if k.cluster != nil {
		signal := func(s syscall.Signal) func() error { return func() error { m.signal(s); return nil } }
		n, err := k.freezeWhenBusy(ctx, signal(syscall.SIGSTOP), signal(syscall.SIGCONT), `pg_locks JOIN pg_stat_activity USING (pid)
			WHERE relation = 'effects'::regclass AND state = 'idle in transaction' AND application_name = '`+m.given.Name+`'`)
		if err != nil {
			return err
		}

		k.counts.add("handler transactions open in killed processes", n)
	}

	killed := m.pid()
	m.signal(syscall.SIGKILL)

	return poll(ctx, m.given.Name+" to restart", 50*time.Millisecond, func() (bool, error) {
		pid := m.pid()
		return pid != killed && pid != 0, nil
	})
}

// freezeWhenBusy freezes a process while rows, a FROM clause that selects its unfinished work, is not empty.
// It returns the number of rows. It counts them after the freeze, so a kill that follows interrupts that work.
func (k *kafkaSite) freezeWhenBusy(ctx context.Context, freeze, resume func() error, rows string) (n int, err error) {
	count := func() error { return k.db.QueryRowContext(ctx, `SELECT count(*) FROM `+rows).Scan(&n) }
	err = poll(ctx, "messages in flight", 5*time.Millisecond, func() (bool, error) {
		if err := count(); err != nil || n == 0 {
			return false, err
		}

		if err := freeze(); err != nil {
			return false, err
		}

		pause(ctx, 50*time.Millisecond) // work that no longer depends on the process finishes
		if err := count(); err != nil || n == 0 {
			return false, errors.Join(err, resume())
		}

		return true, nil
	})
	return n, err
}

func (k *kafkaSite) moveLeaders(_ context.Context, h *hand) error {
	h.note("", "now")
	for p := range int32(kafkaPartitions) {
		other := (k.fake.LeaderFor(k.topics, p) + 1 + h.Int32N(kafkaBrokers-1)) % kafkaBrokers
		if err := k.fake.MoveTopicPartition(k.topics, p, other); err != nil {
			return err
		}
	}
	return nil
}

// switchClients moves the processes from watermill-kafka to router/kafka and back, one at a time.
func (k *kafkaSite) switchClients(ctx context.Context, t trial) error {
	random := t.random(4)
	steps := append(random.Perm(kafkaProcesses), random.Perm(kafkaProcesses)...)
	for step, i := range steps {
		k.awaitOrders(ctx, t.messages*int64(step+1)/int64(len(steps)+2))
		if err := k.switchClient(ctx, k.members[i], random); err != nil {
			return err
		}
	}

	return nil
}

// switchClient restarts m with the other client. Some hot keys fail from before the restart until after the rebalance.
func (k *kafkaSite) switchClient(ctx context.Context, m *member, random *rand.Rand) error {
	m.target.Lock()
	defer m.target.Unlock()

	for _, i := range random.Perm(hotKeys)[:kafkaPartitions] {
		if _, err := k.db.ExecContext(ctx, `INSERT INTO rejected VALUES ($1, $3), ($2, $3)`, billing, ledger, kafkaKey(i)); err != nil {
			return err
		}
	}

	const retrying = ` FROM inbox_stored WHERE state IN ('accepted', 'leased') AND last_error LIKE '%rejected until%'`
	if err := k.awaitTrue(ctx, "retrying messages", `SELECT count(DISTINCT consumer) = 2`+retrying+` AND attempt > 3`); err != nil {
		return err
	}

	var waiting int
	if err := k.db.QueryRowContext(ctx, `SELECT count(*)`+retrying).Scan(&waiting); err != nil {
		return err
	}

	name := "switches to watermill-kafka"
	if m.given.Kafka.Sarama {
		name = "switches to router/kafka"
	}

	k.history.add(fault, name, m.given.Name)
	if err := m.finish(ctx); err != nil {
		return err
	}

	m.given.Kafka.Sarama = !m.given.Kafka.Sarama
	m.start()

	if err := k.awaitMembership(ctx, m, true); err != nil {
		return err
	}

	pause(ctx, time.Second) // the new client receives later messages of the failing keys
	k.counts.add(name, 1)
	k.counts.add("failed messages waiting across the "+name, waiting)

	if err := k.execute(ctx, `DELETE FROM rejected`); err != nil {
		return err
	}

	return k.awaitTrue(ctx, "the retries to succeed", `SELECT count(*) = 0`+retrying)
}
