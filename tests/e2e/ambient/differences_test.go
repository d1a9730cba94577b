//go:build extended

package ambient

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/fake"
	"github.com/watermill-inbox/watermill-inbox/router"
	"github.com/watermill-inbox/watermill-inbox/testdb"
	"github.com/watermill-inbox/watermill-inbox/uow"
)

var modes = []string{"pool", "dry run", "ambient"}

var findingEvent = regexp.MustCompile(`event=(?:dry_run_(\w+)|(context_lost))`)

// findings returns the sorted events of a dry run, without their prefix.
func findings(t *testing.T, log string) string {
	var events []string
	for line := range strings.Lines(log) {
		if match := findingEvent.FindStringSubmatch(line); match != nil && match[1] != "not_atomic" {
			assert.Contains(t, line, "remedy=")
			events = append(events, match[1]+match[2])
		}
	}

	slices.Sort(events)
	return strings.Join(events, " ")
}

func TestA29_DryRunHasThePoolsResultsAndLogsTheDifferences(t *testing.T) {
	t.Parallel()
	for _, driver := range allDrivers[1:] {
		for _, mode := range modes {
			t.Run(driver+"/"+mode, func(t *testing.T) { runPatterns(t, newStage(t, driver, mode), mode, patterns) })
		}
	}
}

func runPatterns(t *testing.T, s stage, mode string, table []pattern) {
	var p pattern
	queue := fake.NewQueue(1, 1)
	done := make(chan error, 1)
	log := s.serve(t, func(r *router.Router) {
		once := router.Configure(queue, router.SubscriberConfig{Retry: router.Retry{Tries: 1, MaxAttempts: 1, Pauses: []time.Duration{}}})
		r.AddConsumerHandler("billing", "orders", once, func(msg *message.Message) error { return p.run(msg.Context(), &s) }).AddMiddleware(s.around(&p, done))
	})

	play := func(id, want string) (logged string) {
		_, err := s.admin.Exec(`DELETE FROM charges`)
		require.NoError(t, err)
		start := len(log.String())
		queue.Send(id)

		err = <-done
		outcome := s.committed(t)
		if err != nil {
			outcome = append(outcome, "failed")
		}

		assert.Equal(t, want, strings.Join(outcome, " "), "%s: %v", id, err)
		return log.String()[start:]
	}

	for _, p = range table {
		switch {
		case p.drivers != nil && !slices.Contains(p.drivers, s.driver):
		case mode == "ambient" && p.ambient != "":
			play(p.name, p.ambient)
		case mode != "dry run":
			play(p.name, p.pool)
		default:
			logged := play(p.name, p.pool)
			assert.Equal(t, p.events, findings(t, logged), p.name)
			assert.Equal(t, p.events != "", s.site != "" && strings.Contains(logged, s.site), "%s: call site %q in %s", p.name, s.site, logged)
			assert.Empty(t, findings(t, play(p.name+", again", p.pool)), p.name)
		}
	}

	if mode == "dry run" {
		require.Equal(t, 1, log.Count("error", "event=dry_run_not_atomic"))
	} else {
		require.NotContains(t, log.String(), "dry_run")
	}
}

func TestA29_EveryDifferenceIsLoggedOrListed(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/repositories.md")
	require.NoError(t, err)
	_, list, _ := strings.Cut(string(guide), "### What a dry run cannot see")
	for _, p := range patterns {
		if p.ambient != "" && p.events == "" {
			assert.True(t, p.unseen != "" && strings.Contains(list, "\n| "+p.unseen), p.name)
		}
	}
}

func TestA29_DryRunFailsOnSQLite(t *testing.T) {
	onDrivers(t, []string{"sqlite"}, func(t *testing.T, f *fixture) {
		require.ErrorContains(t, f.sql(t, uow.DryRun()).Ping(), "DryRun does not work on SQLite")
	})
}

func TestA29_DryRunLogsInSharedTransactions(t *testing.T) {
	onDrivers(t, []string{"pgxpool"}, func(t *testing.T, f *fixture) {
		db := f.open(t, uow.DryRun())
		queue := fake.NewQueue(4, 8)
		queue.Send(orders(8)...)

		log := f.serve(t, func(r *router.Router) {
			r.AddConsumerHandler("billing", "orders", router.Configure(queue, router.SubscriberConfig{Batch: 4}), func(msg *message.Message) error {
				_ = db.exec(msg.Context(), violation)
				return db.exec(msg.Context(), insert(msg.UUID))
			})
		})

		testutil.EventuallyEqual(t, "the acks", 8, queue.Acks)
		require.Equal(t, orders(8), f.committed(t))
		require.Equal(t, "error_tolerated", findings(t, log.String()))
	})
}

// Without a handler, the lines go to the default logger, so this test cannot run in parallel.
func TestA29_DryRunLogsOutsideHandlers(t *testing.T) {
	out := captureDefaultLog(t)
	s := newStage(t, "pgx", "dry run")
	logged := func(err error) string {
		defer out.Reset()
		require.NoError(t, err)
		return findings(t, out.String())
	}
	write := func(ctx context.Context) error { return s.exec(ctx, insert("a")) }

	require.Empty(t, logged(s.save(t.Context(), "a")))
	require.Equal(t, "context_lost", logged(s.work.Do(t.Context(), func(context.Context) error { return s.work.Do(context.Background(), write) })))
	require.Equal(t, "commit isolation", logged(s.work.Do(t.Context(), func(ctx context.Context) error {
		return s.save(ctx, "a")
	}, uow.At(sql.LevelRepeatableRead))))

	tx := must(s.pool.Begin())
	require.Equal(t, "error_tolerated", logged(errors.Join(s.work.Join(t.Context(), tx, func(ctx context.Context) error {
		_ = s.exec(ctx, violation)
		return nil
	}), tx.Commit())))

	require.Equal(t, "canceled", logged(s.work.Do(t.Context(), func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(ctx)
		r := must(s.query(ctx, selectCharges))
		cancel()
		_ = r.close()
		return nil
	})))

	require.NoError(t, testdb.New(t).Work.Do(t.Context(), write))
	require.Contains(t, out.String(), "the transaction in the context is on another pool")
}
