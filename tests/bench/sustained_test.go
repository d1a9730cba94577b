//go:build release

package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

func TestEverySustainedSideRuns(t *testing.T) {
	s := settings{
		sustained: 2 * time.Second,
		postgres:  os.Getenv(services.PostgresVariable), mariadb: os.Getenv(services.MySQLVariable),
	}

	if s.postgres == "" || s.mariadb == "" {
		testutil.MissingServer(t, "no servers: run `make test TIER=release`, which starts them")
	}

	for _, side := range sustainedSides() {
		t.Run(side.name, func(t *testing.T) {
			t.Parallel()
			r := sustainedResult{schedule: schedule{s.sustained}, Rate: 50}
			require.NoError(t, runScoped(t.Context(), s, func(t *T) { sustain(t, side, &r, io.Discard) }))
			assert.Len(t, r.Intervals, 8)
			assert.Positive(t, r.Sent)
			assert.Positive(t, r.Overall.P99)
			assert.Positive(t, r.Overall.TableBytes)
		})
	}

	t.Run("a loss does not hide a double", func(t *testing.T) {
		t.Parallel()

		side := sustainedSides()[0]
		side.open = func(t *T, db database, s schedule, l *ledger) sustainedService {
			service := sustainedEvents(pgxNative)(t, db, s, l)
			stop := service.stop
			service.stop = func() {
				stop()
				db.exec(t, `UPDATE effects SET message_id = $1 WHERE message_id = $2`, numberedID(0), numberedID(1))
			}
			return service
		}

		assert.ErrorContains(t, runScoped(t.Context(), s, func(t *T) { measureMaximum(t, side) }), "effects: 1 lost, 1 doubled")
	})
}

func TestSustainedVerification(t *testing.T) {
	const sent, dead = 50, 20
	type outcome struct{ effects, dead, events tally }

	for want, damage := range map[string]func(*outcome){
		"effects: 1 lost, 0 doubled":                     func(o *outcome) { o.effects.counts[7] = 0 },
		"effects: 0 lost, 1 doubled":                     func(o *outcome) { o.effects.add(numberedID(7)) },
		"effects: 0 lost, 0 doubled, 1 unexpected":       func(o *outcome) { o.effects.add(numberedID(dead)) },
		"events: 1 lost, 0 doubled":                      func(o *outcome) { o.events.counts[7] = 0 },
		"events: 0 lost, 1 doubled":                      func(o *outcome) { o.events.add(numberedID(7)) },
		"events: 0 lost, 0 doubled, 1 unexpected":        func(o *outcome) { o.events.add("other") },
		"dead messages: 1 lost":                          func(o *outcome) { o.dead.counts[dead] = 0 },
		"dead messages: 0 lost, 0 doubled, 1 unexpected": func(o *outcome) { o.dead.add(numberedID(7)) },
	} {
		o := outcome{newTally(sent), newTally(sent), newTally(2 * sent)}
		o.dead.add(numberedID(dead))

		for n := range sent {
			if n != dead {
				o.effects.add(numberedID(n))
				o.events.add(numberedID(n))
			}
		}

		require.NoError(t, verifyOutcome(sent, &o.effects, &o.dead, &o.events))
		damage(&o)
		assert.ErrorContains(t, verifyOutcome(sent, &o.effects, &o.dead, &o.events), want)
	}
}

func TestSustainedReportFromFiles(t *testing.T) {
	dir := t.TempDir()

	save := func(side string, rate int, cpu ...time.Duration) string {
		r := sustainedResult{Side: side, Title: side, Rate: rate, schedule: schedule{8 * time.Minute}}
		for i, seconds := range cpu {
			r.Intervals = append(r.Intervals, period{End: time.Duration(i+1) * time.Minute, Messages: 10_000, Backlog: 5, DatabaseCPU: seconds * time.Second})
		}
		r.summarize(make([]histogram, len(cpu)))
		path := filepath.Join(t.TempDir(), "run.json")
		require.NoError(t, saveSustained(path, []sustainedResult{r}))
		return path
	}

	arguments := []string{
		"-report", "-chart", filepath.Join(dir, "chart.svg"),
		"-from", save("durable", 100, 9, 1, 3, 5, 5, 9, 2, 4), "-from", save("river", 100, 4, 4, 4, 4, 4, 4, 4, 4),
	}

	var out strings.Builder
	require.NoError(t, run(t.Context(), arguments, &out, io.Discard))

	for _, want := range []string{
		"| database CPU, µs/msg | 200 | 500 | 300 | 1.50 | ≤ 1.25: **missed** |",
		"| backlog | 5.0 | 5.0 | 5.0 | 1.00 | ≤ 1.25: met |",
		"| heap, MB | 0.00 | 0.00 | 0.00 | – | ≤ 1.25: not measured |",
		"| before | 200 | 400 | 0.50 | ≤ 0.8: met |",
		"| overall | 475 | 400 | 1.19 | ≤ 0.8: **missed** |",
	} {
		assert.Contains(t, out.String(), want)
	}

	assert.FileExists(t, filepath.Join(dir, "chart.svg"))

	require.NoError(t, run(t.Context(), append(arguments, "-from", save("river", 200, 4)), &out, io.Discard))
	assert.Contains(t, out.String(), "the runs differ in rate")
}

func TestSustainedFlags(t *testing.T) {
	for _, wrong := range []string{"-report", "-rate 5", "-sustained -1m", "-sustained 8m30s", "-sustained 8m -rate -1", "-sustained 8m -table x.md"} {
		_, err := parse(strings.Fields(wrong), io.Discard)
		assert.Error(t, err, wrong)
	}
}

func TestSustainedHistogram(t *testing.T) {
	var h histogram
	assert.Zero(t, h.quantile(0.99))

	for i := range 1000 {
		h.add(time.Duration(i+1) * time.Millisecond)
	}

	h.add(-time.Second)
	h.add(24 * time.Hour)
	assert.InEpsilon(t, 500, h.quantile(0.5), 0.01)
	assert.InEpsilon(t, 990, h.quantile(0.99), 0.01)
}

func TestSustainedProcessTimes(t *testing.T) {
	assert.Equal(t, processTimes{"7", 3 * time.Second, 7 * time.Second}, parseProcess("42 (a) b) S 7 1 1 0 -1 0 9 9 9 9 100 200 300 400 20 0"))
	assert.Zero(t, parseProcess(""))
}
