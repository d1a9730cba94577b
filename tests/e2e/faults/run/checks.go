package main

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
)

// consumers must each have exactly one effect per order. The first publication of an order counts as the observer's
// effect, so the same checks cover the broker.
var consumers = []string{billing, ledger, mailing, shipping, tracking, observer, labeling, payout}

const (
	effectDoubled   = "effect doubled"
	effectLost      = "effect lost"
	effectsInverted = "effects out of order"
)

// check verifies one guarantee. Its query returns the consumer, the order and the details of each violation.
type check struct {
	violation string
	always    bool // the guarantee also holds before the system has drained
	query     string
}

// checks returns the checks of a run on RabbitMQ.
func checks(e engine, basic bool) []check {
	all := slices.DeleteFunc(slices.Clone(consumers), func(name string) bool { return basic && (name == labeling || name == payout) })
	// The observer shows that the first copies of a key's orders reach the queues in the order
	// of their numbers. Later copies are duplicates, which have no effect.
	parcels := check{effectsInverted, true, inversions(fmt.Sprintf(`"key", floor(n / %d)`, ordersPerParcel), tracking, payout)}
	return slices.Concat(commonChecks(e, all, []string{shipping, observer}), []check{parcels}, slotChecks(), chargingChecks())
}

// commonChecks requires one effect per order from all consumers, and the order of each key from the ordered ones.
func commonChecks(e engine, all, ordered []string) []check {
	names := strings.Join(all, `' AS name UNION ALL SELECT '`)
	consumers := list(all)
	const waits = `concat_ws(' ', state, 'attempt', attempt, 'due', due_at, 'leased until', lease_until, last_error)`
	return []check{
		{effectDoubled, true, doubled(all)},
		{"effect without a commit", true, `
			SELECT consumer, id, '' FROM effects AS e WHERE consumer IN ` + consumers + ` AND NOT EXISTS (SELECT 1 FROM orders AS o WHERE o.id = e.id)`},
		{effectsInverted, true, inversions(`"key"`, ordered...)},
		{effectLost, false, `
			SELECT c.name, o.id, '' FROM orders AS o CROSS JOIN (SELECT '` + names + `' AS name) AS c
			WHERE NOT EXISTS (SELECT 1 FROM effects AS e WHERE e.id = o.id AND e.consumer = c.name)`},
		{"outbox not drained", false, `
			SELECT topic, ` + e.orderID + `, ` + waits + ` FROM outbox_messages WHERE state NOT IN ('forwarded', 'canceled') ORDER BY seq`},
		// Payments die by design, and chargingChecks examines their dead letters.
		{"inbox not drained", false, `
			SELECT consumer, ` + e.orderID + `, ` + waits + ` FROM inbox_stored
			WHERE state NOT IN ('processed', 'canceled') AND NOT (state = 'dead' AND ` + ofChargers + `) ORDER BY seq`},
		{"inbox row in a state without exit", false, `
			SELECT consumer, message_id, concat('state ', state) FROM inbox_messages WHERE state IN ('a', 'l')`},
	}
}

// doubled returns a query for the orders that have several effects of one consumer.
func doubled(consumers []string) string {
	return `SELECT consumer, id, concat(count(*), ' times') FROM effects WHERE consumer IN ` + list(consumers) + ` GROUP BY consumer, id HAVING count(*) > 1`
}

// inversions returns a query for the effects that follow the effect of a later order with the same
// ordering key. The argument key lists the SQL expressions that form the ordering key.
func inversions(key string, consumers ...string) string {
	return `
		SELECT consumer, id, concat('after number ', earlier) FROM (
			SELECT consumer, id, n, max(n) OVER (PARTITION BY consumer, ` + key + ` ORDER BY begun ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS earlier
			FROM (SELECT consumer, id, min(seq) AS begun FROM effects WHERE consumer IN ` + list(consumers) + ` GROUP BY consumer, id) AS e JOIN orders USING (id)
		) AS o WHERE n < earlier`
}

// violation is a failed check for one order.
type violation struct {
	what, consumer, id, details string
	story                       []event
}

// violations returns up to 20 violations per check. Before the system has drained, it runs only the checks that always hold.
func violations(ctx context.Context, db *sql.DB, checks []check, drained bool) (found []violation, err error) {
	for _, c := range checks {
		if !c.always && !drained {
			continue
		}

		err := each(ctx, db, c.query+` LIMIT 20`, func(scan func(...any) error) error {
			v := violation{what: c.violation}
			defer func() { found = append(found, v) }()
			return scan(&v.consumer, &v.id, &v.details)
		})
		if err != nil {
			return nil, fmt.Errorf("check %q: %w", c.violation, err)
		}
	}

	return found, nil
}

// each calls row for every row of a query.
func each(ctx context.Context, db *sql.DB, query string, row func(scan func(...any) error) error) error {
	rows, err := db.QueryContext(ctx, query)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()

	for rows.Next() {
		if err := row(rows.Scan); err != nil {
			return err
		}
	}

	return rows.Err()
}
