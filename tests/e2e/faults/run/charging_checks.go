package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/rowformat"
)

// The events in the table payment_events.
const (
	charged       = "charged" // copied from the provider's ledger after the drain; also an event of the history
	successStored = "success stored"
	leaseExpired  = "lease expired"
	replayed      = "replayed"
	refunded      = "refunded"
)

const logPaymentEvent = `INSERT INTO payment_events (id, event) VALUES ($1, $2)`

const (
	refundAfterSuccess = "refund after a stored success"
	refundOfCharge     = "refund of a charge whose lease has not expired"
)

// ofChargers is a condition for the column consumer. It also matches the chargers' retry queues and hook records.
const ofChargers = `consumer LIKE '%` + charging + `%'`

// chargingChecks returns the checks of payments.
//
// B14: a charge whose success is stored is never refunded. The success of a handler that has returned nil can only be
// missing if its lease has expired, as it does when the process is killed, frozen or cut off. No other charge is refunded.
func chargingChecks() []check {
	payments := func(condition string) string {
		return `SELECT p.consumer, p.id, p.kind FROM payments AS p WHERE ` + condition
	}

	// A frozen process can store its success after another one has refunded the charge, so the order matters.
	const storedBeforeRefund = `EXISTS (
		SELECT 1 FROM payment_events AS s JOIN payment_events AS r ON r.id = s.id AND r.seq > s.seq
		WHERE s.id = p.id AND s.event = '` + successStored + `' AND r.event = '` + refunded + `')`

	// Only the provider's answer may end a payment as a dead letter.
	const isDead = `p.id IN (SELECT message_id FROM inbox_stored WHERE state = 'dead')`
	isAnswered := `(p.kind = '` + declined + `' OR ` + hasEvent(charged) + `)`

	return []check{
		{refundAfterSuccess, true, payments(storedBeforeRefund)},
		{refundOfCharge, false, payments(hasEvent(charged) + ` AND ` + hasEvent(refunded) + ` AND NOT ` + hasLostLease)},
		{"refund of a recorded charge", true, payments(isRecorded + ` AND ` + hasEvent(refunded))},
		{"refund doubled", true, payments(`p.id IN (SELECT id FROM payment_events WHERE event = '` + refunded + `' GROUP BY id HAVING count(*) > 1)`)},
		{effectDoubled, true, doubled(chargers)},
		{"payment lost", false, payments(`NOT ` + isRecorded + ` AND NOT (` + isDead + ` AND ` + isAnswered + `)`)},
	}
}

// isRecorded is the condition that the completion of the payment p has committed.
const isRecorded = `EXISTS (SELECT 1 FROM effects AS e WHERE e.id = p.id AND e.consumer = p.consumer)`

// hasLostLease is the condition that a lease of the payment p has expired before its replay. A replay makes no charge, so
// a later expiry cannot hide a success.
const hasLostLease = `EXISTS (
	SELECT 1 FROM payment_events AS e WHERE e.id = p.id AND e.event = '` + leaseExpired + `'
	AND NOT EXISTS (SELECT 1 FROM payment_events AS r WHERE r.id = e.id AND r.event = '` + replayed + `' AND r.seq < e.seq))`

// hasEvent returns the condition that the payment p has the event.
func hasEvent(event string) string {
	return `EXISTS (SELECT 1 FROM payment_events AS e WHERE e.id = p.id AND e.event = '` + event + `')`
}

// watchPayments creates the provider's ledger, and the triggers that log what happens to a payment's rows. The log
// retains a success that the library later forgets.
func (s *site) watchPayments(ctx context.Context) error {
	if err := os.Mkdir(string(providerOf(s.history.file.Name())), 0o700); err != nil {
		return err
	}

	// An expiry is harmless if the lease is then renewed, or if it only belongs to a claim whose delivery has not started.
	hasExpired := `OLD.lease_until <= ` + s.now
	endsStartedLease := `coalesce(NEW.lease_token, '') <> OLD.lease_token AND OLD.lease_owner NOT LIKE '%` + rowformat.ClaimedSuffix + `'`

	for i, watch := range []struct{ event, on, row, when string }{
		{event: successStored, on: "INSERT ON inbox_messages", row: "NEW", when: "NEW.had_success"},
		{event: successStored, on: "UPDATE ON inbox_messages", row: "NEW", when: "NEW.had_success AND OLD.had_success IS NOT TRUE"},
		{event: leaseExpired, on: "UPDATE ON inbox_stored", row: "OLD", when: hasExpired + " AND " + endsStartedLease},
		{event: leaseExpired, on: "DELETE ON inbox_messages", row: "OLD", when: hasExpired},
	} {
		when := fmt.Sprintf(`%s.%s AND %s`, watch.row, ofChargers, watch.when)
		insert := fmt.Sprintf(`INSERT INTO payment_events (id, event) VALUES (%s.message_id, '%s')`, watch.row, watch.event)
		if _, err := s.db.ExecContext(ctx, fmt.Sprintf(s.trigger, fmt.Sprint("watch_", i), watch.on, when, insert)); err != nil {
			return err
		}
	}

	return nil
}

// replayPayments replays each dead payment once, as a careless operator would. If the order is charged, the provider
// then rejects the charge, and only the stored success prevents a refund.
func (s *site) replayPayments(ctx context.Context) error {
	var seqs []int64
	var ids []string
	query := `SELECT o.seq, p.id FROM inbox_stored AS o JOIN payments AS p ON p.id = o.message_id AND p.consumer = o.consumer
		WHERE o.state = 'dead' AND NOT ` + hasEvent(replayed) + ` LIMIT 200`

	err := each(ctx, s.db, query, func(scan func(...any) error) error {
		var seq int64
		var id string
		if err := scan(&seq, &id); err != nil {
			return err
		}

		seqs = append(seqs, seq)
		ids = append(ids, id)
		return nil
	})
	if err != nil {
		return err
	}
	if len(seqs) == 0 {
		return nil
	}

	if s.forgetsSuccess {
		if _, err := s.db.ExecContext(ctx, `DELETE FROM inbox_messages WHERE had_success AND message_id IN `+list(ids)); err != nil {
			return err
		}
	}

	if _, err := s.inbox().ReplayDead(ctx, seqs...); err != nil {
		return err
	}
	return s.logPayments(ctx, replayed, ids)
}

// logPayments logs an event for each of the payments.
func (s *site) logPayments(ctx context.Context, event string, ids []string) error {
	for chunk := range slices.Chunk(ids, 1000) {
		statement := `INSERT INTO payment_events (id, event) SELECT id, '` + event + `' FROM payments WHERE id IN ` + list(chunk)
		if _, err := s.db.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// closePayments counts the cases of payments, and makes the provider's charges visible to the checks.
func (s *site) closePayments(ctx context.Context, c *counter) error {
	if _, err := s.countPayments(ctx, c); err != nil {
		return err
	}

	ids, err := providerOf(s.history.file.Name()).charges()
	if err != nil {
		return err
	}
	return s.logPayments(ctx, charged, ids)
}

// paymentCases are the cases without which the checks of payments would prove nothing. Each is a condition for the payment p.
var paymentCases = []struct{ name, condition string }{
	{"charges recorded after a failed completion", `p.kind = '` + recordedLate + `' AND ` + isRecorded},
	{"declined charges refunded", `p.kind = '` + declined + `' AND ` + hasEvent(refunded)},
	{"second charges rejected after a stored success", isRejected + ` AND ` + hasEvent(successStored)},
	{"second charges rejected without an expired lease", isRejected + ` AND NOT ` + hasLostLease},
}

// isRejected is the condition that the payment p is dead because the provider has rejected its second charge.
var isRejected = `p.id IN (SELECT message_id FROM inbox_stored WHERE state = 'dead' AND last_error LIKE '%` + errAlreadyCharged.Error() + `%')`

// countPayments adds the number of payments in each case to c, and returns the cases that a charger has not had.
func (s *site) countPayments(ctx context.Context, c *counter) (missing []string, err error) {
	for _, wanted := range paymentCases {
		for _, charger := range chargers {
			var n int
			query := `SELECT count(*) FROM payments AS p WHERE p.consumer = '` + charger + `' AND ` + wanted.condition
			if err := s.db.QueryRowContext(ctx, query).Scan(&n); err != nil {
				return nil, err
			}

			c.add(wanted.name, n)
			if n == 0 {
				missing = append(missing, charger+" has no "+wanted.name)
			}
		}
	}
	return missing, nil
}

// awaitPaymentCases replays dead payments until each charger has had every case.
func (s *site) awaitPaymentCases(ctx context.Context) (err error) {
	var missing []string
	complete := eventually(ctx, patience, func() bool {
		// A connection may still be broken from the last fault, so an error is retried too.
		if err = s.replayPayments(ctx); err != nil {
			return false
		}

		missing, err = s.countPayments(ctx, newCounter())
		return err == nil && len(missing) == 0
	})
	if complete {
		return nil
	}

	return errors.Join(fmt.Errorf("the run lacks cases of payments: %s", strings.Join(missing, "; ")), err, ctx.Err())
}
