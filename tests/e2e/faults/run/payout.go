package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"

	"github.com/watermill-inbox/watermill-inbox/inboxstore"
	"github.com/watermill-inbox/watermill-inbox/outboxstore"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/router/throttle"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

// The Running limits of payout. An order's tenant is its producer.
const totalSlots, tenantSlots = 6, 4

// payoutBacklog is the number of orders that precede the faults: two parcels for each key.
const payoutBacklog = 2 * perRole * keys * ordersPerParcel

// payoutEnd is the consumer of the rows in the effects table that mark the end of a run of payout.
const payoutEnd = "payout end"

// addPayout adds a throttled handler and its intake.
//
// B18: each order has one effect, in the order of its key, and all processes together stay within the Running limits.
func (s *stack) addPayout(r *router.Router, accepted inboxstore.SubscriberConfig, orders message.Subscriber, batch int) error {
	stored, err := throttle.NewSubscriber(s.inbox, throttle.Config{
		Consumer: payout, Total: throttle.Rule{Running: totalSlots},
		PerTenant: func(string) throttle.Rule { return throttle.Rule{Running: tenantSlots} },
		Workers:   min(s.Pool, inFlight), // a worker that waits for a connection wastes a slot
	})

	if s.unthrottled && s.Name == consumer+"-1" {
		stored, err = inboxstore.NewSubscriber(s.inbox, accepted)
	}
	if err != nil {
		return err
	}

	store := throttle.Intake(s.inbox, payout, func(e *outboxstore.Envelope) error {
		e.Tenant, _, _ = strings.Cut(orderOf(e.Message).ID, "/")
		e.OrderingKey = parcelOf(e.Message)
		return nil
	})

	r.AddConsumerHandler(intake, s.queues()[intake], router.Configure(orders, s.trackingConfig(batch)), func(msg *message.Message) error {
		return errors.Join(store(msg), s.mishap())
	})

	r.AddConsumerHandler(payout, payout, router.Configure(stored, router.SubscriberConfig{Retry: persistentRetry}), func(msg *message.Message) error {
		if err := s.effect(msg.Context(), payout, msg); err != nil {
			return err
		}

		work := rand.N(20 * time.Millisecond)
		if strings.HasSuffix(parcelOf(msg), "/0") { // the first parcels are slow, so that even a short run fills the slots
			work = 500 * time.Millisecond
		}

		time.Sleep(work)
		return s.handler(payoutEnd)(msg)
	})

	return nil
}

func (s *site) inbox() *inboxstore.Store { return inboxstore.New(uow.New(uow.SQL(s.db), s.dialect)) }

// fillSlots resumes payout with a backlog, and lets both processes compete for the slots. During the takeover or the
// faults, a short run might never reach a limit.
func (s *site) fillSlots(ctx context.Context) error {
	reaches := func(want int, query string) bool {
		return eventually(ctx, patience, func() bool {
			var n int
			return s.db.QueryRowContext(ctx, query).Scan(&n) == nil && n >= want
		})
	}

	if err := errors.Join(s.await(ctx, payoutBacklog), s.finish(ctx, producer)); err != nil {
		return err
	}
	defer s.start(producer)

	if !reaches(payoutBacklog/ordersPerParcel, "SELECT count(DISTINCT ordering_key) FROM inbox_stored WHERE consumer = '"+payout+"'") {
		return errors.New("the intake has not stored a backlog")
	}

	if _, err := s.inbox().Resume(ctx, payout); err != nil {
		return err
	}

	if !reaches(payoutBacklog/2, "SELECT count(*) FROM effects WHERE consumer = '"+payoutEnd+"'") {
		return errors.New("payout has not processed its backlog")
	}

	return nil
}

// slotChecks counts the runs of payout between their two rows in the effects table, so it needs no clock. Only
// committed runs have rows, and they held a slot throughout. A run that loses its lease and its transaction may
// exceed the limits, but cannot commit.
func slotChecks() []check {
	exceeds := func(slots int, partition string) string {
		return fmt.Sprintf(`
			SELECT consumer, id, concat(running, ' running') FROM (
				SELECT consumer, id, sum(CASE consumer WHEN '%[1]s' THEN 1 ELSE -1 END) OVER (%[3]s ORDER BY seq) AS running
				FROM effects JOIN orders USING (id) WHERE consumer IN ('%[1]s', '%[2]s')
			) AS e WHERE consumer = '%[1]s' AND running > %[4]d`, payout, payoutEnd, partition, slots)
	}

	return []check{
		{"total limit exceeded", true, exceeds(totalSlots, "")},
		{"tenant limit exceeded", true, exceeds(tenantSlots, "PARTITION BY orders.process")},
	}
}
