package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"
)

// sustainedSide is a service that the sustained scenario measures.
type sustainedSide struct {
	name, title string
	pacedBy     []string // the side runs at half of the lowest maximum rate of these sides
	engine      engine
	database    func(*T) database
	tables      []purgedTable
	open        func(*T, database, schedule, *ledger) sustainedService
}

func sustainedSides() []sustainedSide {
	events := []purgedTable{inboxRows, storedRows, outboxRows}
	queues := []string{"durable", "river"}
	withIDs := append(slices.Clone(events), purgedTable{name: "outbox_messages_ids"})
	return []sustainedSide{
		{"postgres", "Inbox and outbox, PostgreSQL", []string{"postgres"}, postgresEngine, newDatabase, events, sustainedEvents(pgxNative)},
		{"mariadb", "Inbox and outbox, MariaDB", []string{"mariadb"}, mariaEngine, newMariaDB, withIDs, sustainedEvents(mariaDB)},
		{"durable", "Durable inbox", queues, postgresEngine, newDatabase, []purgedTable{inboxRows, storedRows}, sustainedDurable},
		{"river", "River", queues, postgresEngine, newRiverDatabase, []purgedTable{riverRows}, sustainedRiver},
		{"vacuum", "Inbox and outbox, PostgreSQL, earlier vacuum", []string{"postgres"}, postgresEngine, newVacuumedDatabase, events, sustainedEvents(pgxNative)},
	}
}

func newVacuumedDatabase(t *T) database {
	db := newDatabase(t)
	for _, table := range []string{"outbox_messages", "inbox_stored"} {
		db.exec(t, `ALTER TABLE `+table+` SET (autovacuum_vacuum_scale_factor = 0.01, vacuum_index_cleanup = on)`)
	}
	return db
}

// schedule derives the times of a run from its duration.
type schedule struct {
	Duration time.Duration `json:"duration_ns"`
}

// The snapshot is open between these eighths of a run.
const snapshotFrom, snapshotTo = 3, 5

// riverCleanerInterval is not configurable in River.
const riverCleanerInterval = 30 * time.Second

func (s schedule) eighths(n int) time.Duration  { return s.Duration / 8 * time.Duration(n) }
func (s schedule) interval() time.Duration      { return min(s.eighths(1), time.Minute) }
func (s schedule) intervals() int               { return int(s.Duration / s.interval()) }
func (s schedule) purgeInterval() time.Duration { return min(s.retention(), riverCleanerInterval) }
func (s schedule) backoff() time.Duration       { return min(s.Duration/64, 2*time.Second) }

// retention has a minimum, so that a stall in a short run cannot delay a duplicate until after the purge.
func (s schedule) retention() time.Duration { return max(s.Duration/16, 4*time.Second) }

func validateSustained(o options) error {
	switch {
	case o.report && (len(o.from) == 0 || o.table != "" || o.sustained != 0):
		return errors.New("-report needs -from, and cannot be combined with -table or -sustained")
	case o.rate < 0 || o.rate > rateLimit || (o.rate > 0 && o.sustained == 0):
		return fmt.Errorf("-rate is %d; use 1 to %d messages per second, with -sustained", o.rate, rateLimit)
	case o.sustained == 0:
		return nil
	case o.sustained < time.Second || (o.sustained > 8*time.Minute && o.sustained%time.Minute != 0):
		return fmt.Errorf("-sustained is %s; use at least 1s, and whole minutes above 8m", o.sustained)
	case o.table != "" || len(o.against) > 0:
		return errors.New("-sustained cannot be combined with -table or -against")
	}

	return nil
}

func runSustained(ctx context.Context, o options, out, log io.Writer) error {
	chosen := slices.DeleteFunc(sustainedSides(), func(s sustainedSide) bool { return !o.match.MatchString(s.name) })
	if o.list {
		for _, s := range chosen {
			_, _ = fmt.Fprintln(out, s.name)
		}
		return nil
	}

	if len(chosen) == 0 {
		return fmt.Errorf("-run %q matches no side; -list prints their names", o.match)
	}

	return withServers(ctx, log, func(s servers) error {
		return measureSustained(ctx, settings{options: o, servers: s}, chosen, out, log)
	})
}

func measureSustained(ctx context.Context, s settings, chosen []sustainedSide, out, log io.Writer) error {
	found, err := gatherFacts(ctx, s.servers, s.options)
	if err != nil {
		return err
	}

	found = slices.DeleteFunc(found, func(f fact) bool { return slices.Contains([]string{"rounds", "scale", "RabbitMQ", "Kafka"}, f.Name) })
	maxima := map[string]float64{}
	var results []sustainedResult
	for _, side := range chosen {
		r := sustainedResult{Side: side.name, Title: side.title, Facts: found, schedule: schedule{s.sustained}}
		var failure error
		r.Rate, failure = chooseRate(ctx, s, side, maxima, log)
		if failure == nil {
			r.Maximum = maxima[side.name]
			failure = runScoped(ctx, s, func(t *T) { sustain(t, side, &r, log) })
		}

		if failure != nil {
			r.Error = failure.Error()
			err = errors.Join(err, fmt.Errorf("%s: %w", side.name, failure))
		}

		results = append(results, r)
		if s.json != "" { // after each side, so that an interrupted run retains its results
			err = errors.Join(err, saveSustained(s.json, results))
		}
		if ctx.Err() != nil {
			break
		}
	}

	return errors.Join(err, presentSustained(out, s.chart, results))
}

// chooseRate returns the rate to offer to a side. It adds the maximum rates that it measures to maxima.
func chooseRate(ctx context.Context, s settings, side sustainedSide, maxima map[string]float64, log io.Writer) (int, error) {
	if s.rate > 0 {
		return s.rate, nil
	}

	lowest := math.Inf(1)
	for _, other := range sustainedSides() {
		if !slices.Contains(side.pacedBy, other.name) {
			continue
		}

		if maxima[other.name] == 0 {
			if err := runScoped(ctx, s, func(t *T) { maxima[other.name] = measureMaximum(t, other) }); err != nil {
				return 0, fmt.Errorf("measure the maximum rate of %s: %w", other.name, err)
			}
			_, _ = fmt.Fprintf(log, "bench: the maximum of %s is %.0f msg/s\n", other.name, maxima[other.name])
		}

		lowest = min(lowest, maxima[other.name])
	}

	return max(1, int(lowest/2)), nil
}

// runScoped calls fn with a new T, runs its cleanups, and returns its failures.
func runScoped(ctx context.Context, s settings, fn func(*T)) error {
	ctx, cancel := context.WithTimeout(ctx, s.sustained+patience)
	defer cancel()
	t := &T{settings: s, ctx: ctx, cancel: cancel}
	t.protect(func() { fn(t) })
	for _, cleanup := range slices.Backward(t.cleanups) {
		t.protect(cleanup)
	}
	return errors.Join(append(t.errs, ctx.Err())...)
}
