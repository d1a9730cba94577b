package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

// injectFaults injects two faults at a time until the orders are committed. It sets complete when every kind has occurred.
func (k *kafkaSite) injectFaults(ctx context.Context, t trial, complete *atomic.Bool) error {
	kinds := []faultKind{
		{name: "processes killed (SIGKILL)", do: k.onMember(func(_ context.Context, m *member, _ time.Duration) error {
			m.signal(syscall.SIGKILL)
			return nil
		})},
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
	if k.fake != nil {
		kinds = append(kinds, faultKind{name: "leader changes of all partitions", do: k.moveLeaders})
	}
	group, ctx := errgroup.WithContext(ctx)
	for i := range uint64(2) {
		h := &hand{site: k.site, Rand: t.random(1 + i)}
		group.Go(func() error {
			for ; ; complete.Store(true) {
				for _, kind := range h.Perm(len(kinds)) {
					// Progress sets the pace, so that a slow machine also processes messages between faults.
					k.awaitOrders(ctx, min(k.orders.Load()+h.Int64N(t.messages/12), t.messages))
					if complete.Load() && k.orders.Load() >= t.messages {
						return nil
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

// switchClients moves the processes from watermill-kafka to router/kafka and back, one at a time. Then it sets complete.
func (k *kafkaSite) switchClients(ctx context.Context, t trial, complete *atomic.Bool) error {
	defer complete.Store(true)
	random := t.random(1)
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
