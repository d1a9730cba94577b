package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ThreeDotsLabs/watermill/message"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestComparisonSeparatesTheLibraryFromItsBaseline(t *testing.T) {
	b := benchmark{lines: []line{
		{"X", "slower library", "msg/s", "a", "b", target{}},
		{"X", "figure", "ms", "b", "", target{}},
		{"X", "unknown to the old program", "msg/s", "c", "b", target{}},
	}}
	now := map[string][]float64{"a": {10, 20}, "b": {10, 20}, "c": {1, 1}}
	old := map[string][]float64{"a": {20, 40}, "b": {10, 20}}
	var out strings.Builder
	writeComparisons(&out, []result{{Against: compareSamples(b, "old", now, old)}})
	assert.Contains(t, out.String(), "## Against old\n")
	assert.Contains(t, out.String(), "| X: slower library (msg/s) | 1.00 | 2.00 | **0.50** (0.50–0.50) | **0.50** (0.50–0.50) | **1.00** (1.00–1.00) |")
	assert.Contains(t, out.String(), "| X: figure (ms) | 15.0 | 15.0 | – | **1.00** (1.00–1.00) | – |")
	assert.NotContains(t, out.String(), "unknown")
}

func TestUpdateReplacesAndAppendsRows(t *testing.T) {
	dir := t.TempDir()
	table, first, second := filepath.Join(dir, "table.md"), filepath.Join(dir, "1.json"), filepath.Join(dir, "2.json")
	const head = "Before.\n\n" + tableHeader + "|---|---|---|---|\n| X: other | 1 | 1 | 1 |\n"
	b := latencyCases()[0] // two of its rows have the same label
	old := "| F5: " + b.lines[0].what + " | old |\n| F5: …: p99 | old |\n"
	require.NoError(t, os.WriteFile(table, []byte(head+old+"\nAfter.\n"), 0o600))
	for path, ms := range map[string]float64{first: 1, second: 3} {
		samples := map[string][]float64{"same p50": {ms}, "same p99": {4}, "other p50": {5}, "other p99": {6}}
		require.NoError(t, writeJSON(path, nil, []result{judge(b, samples, nil)}))
	}

	require.NoError(t, run(t.Context(), []string{"-table", table, "-from", first, "-from", second}, io.Discard, io.Discard))
	text, err := os.ReadFile(table)
	require.NoError(t, err)
	assert.Equal(t, head+
		"| F5: "+b.lines[0].what+" | 2.00 ms | – | – (1.50–2.50 ms) |\n"+
		"| F5: …: p99 | 4.00 ms | – | – (4.00–4.00 ms) |\n"+
		"| F5: "+b.lines[2].what+" | 5.00 ms | – | – (5.00–5.00 ms) |\n"+
		"| F5: …: p99 | 6.00 ms | – | – (6.00–6.00 ms) |\n"+
		"\nAfter.\n", string(text))
}

func TestKeyOrderDetectsOverlapAndOvertaking(t *testing.T) {
	o := keyOrder{running: map[string]bool{}, last: map[string]string{}}
	enter := func(key, position int) func() { return o.enter(message.NewMessage(keyedID(key, position), nil)) }
	enter(1, 9)()
	enter(1, 10)
	enter(2, 5)()
	require.Zero(t, o.violations)
	enter(1, 11)
	require.Equal(t, 1, o.violations, "overlap")
	enter(2, 4)
	require.Equal(t, 2, o.violations, "overtaking")
}
