package main

import (
	"context"
	"fmt"
	"strings"
	"time"
)

// Random handler failures almost never outlast the in-process retries, so they leave no stored retries for another release.
// This trigger fails handlers from the outside, which also works with the program of an earlier release.
const handoverSchema = `
CREATE TABLE rejected (consumer text NOT NULL, key text NOT NULL);
CREATE TABLE handed_over (consumer text NOT NULL, id text NOT NULL, failed bool NOT NULL);
CREATE FUNCTION reject_effect() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
	IF EXISTS (SELECT FROM rejected WHERE consumer = NEW.consumer AND starts_with(NEW.id, key || '#')) THEN
		RAISE 'rejected until the next deployment';
	END IF;
	RETURN NEW;
END $$;
CREATE TRIGGER rejected BEFORE INSERT ON effects FOR EACH ROW EXECUTE FUNCTION reject_effect();
`

// handOver deploys a program while every consumer has retrying messages and shipping has blocked ones.
// It returns when the deployed processes have handled all of them.
func (t trial) handOver(ctx context.Context, place *site, program string, which ...int) error {
	if err := place.catchUp(ctx); err != nil {
		return err
	}

	if _, err := place.db.ExecContext(ctx, `DELETE FROM handed_over`); err != nil {
		return err
	}

	// The name of a consumer's retry queue starts with the consumer's name.
	backlog := `SELECT r.consumer, s.id, s.failed FROM rejected AS r JOIN (
		SELECT consumer, ` + place.orderID + ` AS id, last_error IS NOT NULL AS failed FROM inbox_stored WHERE state IN ('accepted', 'leased')
	) AS s ON starts_with(s.consumer, r.consumer) AND starts_with(s.id, r.key || '#')`

	// Each consumer fails on its own key, because mailing gets only the orders that billing has handled.
	keyOf := map[string]int{billing: 0, ledger: 1, mailing: 2, shipping: 3}

	// Shipping fails last: its backoff is so short that a message would die while the others catch up.
	for _, names := range [][]string{{billing, ledger, mailing}, {shipping}} {
		var rows []string
		for _, name := range names {
			rows = append(rows, fmt.Sprintf("('%s', '%s-1/%d')", name, producer, keyOf[name]))
		}

		if _, err := place.db.ExecContext(ctx, `INSERT INTO rejected VALUES `+strings.Join(rows, ", ")); err != nil {
			return err
		}

		err := place.awaitTrue(ctx, "retrying messages",
			`SELECT count(DISTINCT consumer) FILTER (WHERE failed) = (SELECT count(*) FROM rejected) FROM (`+backlog+`) AS b`)
		if err != nil {
			return err
		}
	}

	err := place.awaitTrue(ctx, "blocked messages", `SELECT count(*) > 0 FROM (`+backlog+`) AS b WHERE NOT failed`)
	if err != nil {
		return err
	}

	var retrying, blocked int
	err = place.db.QueryRowContext(ctx, `WITH b AS (INSERT INTO handed_over `+backlog+` RETURNING failed)
		SELECT count(*) FILTER (WHERE failed), count(*) FILTER (WHERE NOT failed) FROM b`).Scan(&retrying, &blocked)
	if err != nil {
		return err
	}

	if err := place.run(program, which...); err != nil {
		return err
	}

	if _, err := place.db.ExecContext(ctx, `DELETE FROM rejected`); err != nil {
		return err
	}

	_, _ = fmt.Fprintf(t.out, "faults:   handed over: retrying=%d blocked=%d\n", retrying, blocked)
	return place.awaitTrue(ctx, "the effects of the messages that were handed over",
		`SELECT NOT EXISTS (SELECT consumer, id FROM handed_over EXCEPT SELECT consumer, id FROM effects)`)
}

// catchUp stops the producers until the consumers of a handover have handled every order. A consumer
// that lags would reach its rejected key late, and the others would meanwhile back off for minutes.
func (s *site) catchUp(ctx context.Context) error {
	if err := s.finish(ctx, producer); err != nil {
		return err
	}
	defer s.start(producer)
	names := []string{billing, ledger, mailing, shipping}
	return s.awaitTrue(ctx, "the consumers to catch up", fmt.Sprintf(
		`SELECT count(*) >= %d * (SELECT count(*) FROM orders) FROM effects WHERE consumer IN %s`, len(names), list(names)))
}

// awaitTrue polls a query until it returns true.
func (s *site) awaitTrue(ctx context.Context, subject, query string) error {
	for end := time.Now().Add(patience); time.Now().Before(end); pause(ctx, 100*time.Millisecond) {
		var done bool
		if err := s.db.QueryRowContext(ctx, query).Scan(&done); err != nil || done {
			return err
		}
	}
	return fmt.Errorf("timed out after %s waiting for %s", patience, subject)
}
