package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"github.com/watermill-inbox/watermill-inbox/dialect"
	"github.com/watermill-inbox/watermill-inbox/migrate"
)

// previousMigration is the latest migration of the release that -before names. That release must have the same schema
// version, because no other can share the tables.
const previousMigration = 13

// roll performs a rolling deployment and a rollback instead of injecting random faults. t.before is this program built
// from an earlier release. Each replaced process is killed without a graceful shutdown.
func (t trial) roll(ctx context.Context, place *site) error {
	if _, err := place.db.ExecContext(ctx, handoverSchema); err != nil {
		return err
	}

	for _, step := range []struct {
		what string
		do   func() error
	}{
		{"the release before is at work", func() error { return nil }},
		{"the tables are migrated beside it", func() error {
			return errors.Join(migrate.Up(ctx, place.db, dialect.Postgres), migrate.BuildIndexes(ctx, place.db, dialect.Postgres))
		}},
		{"its processes start again on the new tables", func() error { return place.run(t.before, 0, 1) }},
		{"half of the processes are new", func() error { return t.handOver(ctx, place, os.Args[0], 1) }},
		{"all of them are", func() error { return t.handOver(ctx, place, os.Args[0], 0) }},
		{"back to the release before", func() error { return t.handOver(ctx, place, t.before, 0, 1) }},
		{"its tables, too", func() error { return migrate.BackTo(ctx, place.db, dialect.Postgres, previousMigration) }},
	} {
		_, _ = fmt.Fprintln(t.out, "faults:", step.what)
		if err := step.do(); err != nil {
			return fmt.Errorf("%s: %w", step.what, err)
		}

		var orders int
		if err := place.db.QueryRowContext(ctx, `SELECT count(*) FROM orders`).Scan(&orders); err != nil {
			return fmt.Errorf("%s: %w", step.what, err)
		}

		if err := place.await(ctx, orders+enough); err != nil {
			return fmt.Errorf("%s: %w", step.what, err)
		}
	}

	return ctx.Err()
}

// printTotals prints the number of doubled and lost effects, and of keys out of order, after the drain.
func (t trial) printTotals(ctx context.Context, place *site) error {
	totals := map[string]int{}
	for _, c := range place.checks {
		query := `SELECT count(*) FROM (` + c.query + `) AS v`
		if c.violation == effectsInverted {
			query = `SELECT count(DISTINCT key) FROM (` + c.query + `) AS v JOIN orders USING (id)`
		}

		var n int
		if err := place.db.QueryRowContext(ctx, query).Scan(&n); err != nil {
			return fmt.Errorf("check %q: %w", c.violation, err)
		}

		totals[c.violation] += n
	}

	_, _ = fmt.Fprintf(t.out, "faults: double=%d lost=%d keys_out_of_order=%d\n", totals[effectDoubled], totals[effectLost], totals[effectsInverted])
	return nil
}

// run restarts the selected processes of each role (0, 1 or both) with the given executable.
func (s *site) run(program string, which ...int) error {
	for i, m := range s.members {
		for _, w := range which {
			if i%perRole == w {
				m.mu.Lock()
				m.program = program
				m.mu.Unlock()
				m.signal(syscall.SIGKILL)
			}
		}
	}

	return nil
}
