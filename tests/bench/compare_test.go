//go:build release

package main

import (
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
