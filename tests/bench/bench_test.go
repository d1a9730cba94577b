//go:build release

package main

import (
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

func TestMain(m *testing.M) {
	runChild() // the cases run the test binary as their child process
	os.Exit(m.Run())
}

// Every case passes its row and message checks, and produces the figures for its table rows.
func TestEveryCaseRuns(t *testing.T) {
	s := servers{os.Getenv(services.PostgresVariable), os.Getenv(services.AMQPVariable), os.Getenv(services.MySQLVariable)}
	if s.postgres == "" || s.rabbitmq == "" || s.mariadb == "" {
		testutil.MissingServer(t, "no servers: run `make test TIER=release`, which starts them")
	}

	for _, b := range cases(false) {
		t.Run(b.name, func(t *testing.T) {
			t.Parallel() // the cases share no tables or queues, and spend most of their time waiting

			if strings.HasPrefix(b.name, "F1 ") || strings.HasPrefix(b.name, "F4 ") || strings.HasPrefix(b.name, "S1 ") {
				servicetest.NeedsPostgres(t, 13, "watermill-sql")
			}

			r := measureCase(t.Context(), b, settings{
				rounds: 1, scale: 1, short: true, servers: s, order: rand.New(rand.NewPCG(1, 1)),
			})
			require.Empty(t, r.Error)
			require.Len(t, r.Lines, len(b.lines)-len(r.Omitted))

			for _, l := range r.Lines {
				assert.Positive(t, l.Ours, l.What)
				assert.Positive(t, l.Value.Median, l.What)
			}
		})
	}
}

func TestReportHasARowForEachLine(t *testing.T) {
	met := judge(benchmark{name: "X", lines: []line{
		{"X", "ratio that is met", "msg/s", "a", "b", atLeast(1.5)},
		{"X", "ratio that is missed", "msg/s", "a", "b", atMost(1.5)},
		{"X", "figure", "ms", "a", "", target{"<", 1}},
	}}, map[string][]float64{"a": {20, 4000, 30}, "b": {10, 2000, 10}}, nil)

	failed := judge(benchmark{name: "Y"}, nil, assert.AnError)
	results := []result{met, failed}

	var out strings.Builder
	writeReport(&out, facts{{"machine", "one"}}, results, options{})

	for _, said := range []string{
		"- machine: one",
		"| X: ratio that is met | 30.0 msg/s | 10.0 msg/s | **2.00** (2.00–2.50) | ≥ 1.5 | met |",
		"| X: ratio that is missed | 30.0 msg/s | 10.0 msg/s | **2.00** (2.00–2.50) | ≤ 1.5 | **missed** |",
		"| X: figure | 30.0 ms | – | – (25.0–2,015 ms) | < 1 ms | **missed** |",
		"| Y | | | | | **failed**: assert.AnError",
		"1 targets met, 2 missed.",
	} {
		assert.Contains(t, out.String(), said)
	}

	dir := t.TempDir()
	require.NoError(t, writeJSON(filepath.Join(dir, "x.json"), nil, results))
	require.NoError(t, drawChart(filepath.Join(dir, "x.svg"), results))

	for name, said := range map[string]string{"x.json": `"median": 2`, "x.svg": "</svg>"} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		require.NoError(t, err)
		assert.Contains(t, string(text), said)
	}

	assert.Error(t, drawChart(filepath.Join(dir, "y.svg"), []result{failed}))

	table := filepath.Join(dir, "table.md")
	require.NoError(t, os.WriteFile(table, []byte(out.String()), 0o600))
	read, err := readTable(table)
	require.NoError(t, err)
	require.Len(t, read[0].Lines, 2)
	assert.Equal(t, lineResult{ID: "X", What: "ratio that is met", Unit: "msg/s", Ours: 30, Baseline: 10, Value: quartiles{2, 2, 2.5}}, read[0].Lines[0])
	require.NoError(t, run(t.Context(), []string{"-table", table, "-chart", filepath.Join(dir, "z.svg")}, io.Discard, io.Discard))
}

// A case that fails, panics or omits a figure reports the error in its result, and its cleanups still run.
func TestFailureOfOneCase(t *testing.T) {
	s := settings{rounds: 2, order: rand.New(rand.NewPCG(1, 1))}
	cleaned := 0
	for _, fault := range []struct {
		said string
		side side
	}{
		{"Not equal", func(t *T) figures { require.Equal(t, 1, 2); return figures{"a": 1} }},
		{"panic: lost", func(*T) figures { panic("lost") }},
		{`nothing was measured for "a"`, func(*T) figures { return figures{"b": 1} }},
	} {
		r := measureCase(t.Context(), benchmark{lines: []line{{ours: "a"}}, open: func(t *T) []side {
			t.Cleanup(func() { cleaned++ })
			return []side{fault.side}
		}}, s)
		assert.Contains(t, r.Error, fault.said)
	}

	assert.Equal(t, 3, cleaned)
}

func TestFlags(t *testing.T) {
	var log strings.Builder
	o, err := parse([]string{"-run", "^F", "-rounds", "3", "-short"}, &log)
	require.NoError(t, err)
	assert.Equal(t, 3, o.rounds)
	assert.True(t, o.match.MatchString("F1"))

	for _, wrong := range [][]string{{"-rounds", "0"}, {"-scale", "0"}, {"-run", "("}, {"-turn", "0"}, {"-from", "x.json"}} {
		_, err := parse(wrong, &log)
		require.Error(t, err)
	}

	err = run(t.Context(), []string{"-run", "no such case"}, &log, &log)
	require.ErrorContains(t, err, "-list")
	require.NoError(t, run(t.Context(), []string{"-list"}, &log, &log))
	assert.Regexp(t, `(?m)^H1 handling, lib/pq$`, log.String())
}
