//go:build release

package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func resultsPage(rows, sources string) string {
	return "Before.\n\n" + tableHeader + rows + "\nBetween.\n\n" + sourcesHeading + sources + "\nAfter.\n"
}

// publishRuns runs -table on a page, and returns the page afterward.
func publishRuns(t *testing.T, page string, runs ...savedRun) (string, error) {
	t.Helper()

	path := filepath.Join(t.TempDir(), "table.md")
	require.NoError(t, os.WriteFile(path, []byte(page), 0o600))

	arguments := []string{"-table", path}
	for _, r := range runs {
		from := filepath.Join(t.TempDir(), "run.json")
		require.NoError(t, writeJSON(from, r.Facts, r.Results))
		arguments = append(arguments, "-from", from)
	}

	runErr := run(t.Context(), arguments, io.Discard, io.Discard)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(text), runErr
}

// oneRound returns a run in which every figure of the cases is 1.
func oneRound(f facts, measured ...benchmark) savedRun {
	saved := savedRun{Facts: f}
	for _, b := range measured {
		samples := map[string][]float64{}
		for _, l := range b.lines {
			samples[l.ours] = []float64{1}
			samples[l.baseline] = []float64{1}
		}

		delete(samples, "")
		saved.Results = append(saved.Results, judge(b, samples, nil))
	}

	return saved
}

func TestUpdateReplacesAndAppendsRows(t *testing.T) {
	b := latencyCases()[0] // two of its rows have the same label
	measure := func(ms float64, seed string) savedRun {
		samples := map[string][]float64{"same p50": {ms}, "same p99": {4}, "other p50": {5}, "other p99": {6}}
		return savedRun{facts{{factCommit, "new"}, {"machine", "fast"}, {factKafka, "kfake"}, {factRounds, seed}}, []result{judge(b, samples, nil)}}
	}

	page, err := publishRuns(t, resultsPage(
		"| F5: not measured | old | 2 |\n| F5: "+b.lines[0].what+" | old | 1 |\n| F5: …: p99 | old | 2 |\n",
		"1. commit: replaced\n2. commit: old\n    - machine: slow\n",
	), measure(1, "seed 1"), measure(3, "seed 2"))
	require.NoError(t, err)

	assert.Equal(t, resultsPage(
		"| F5: not measured | old | 1 |\n"+
			"| F5: "+b.lines[0].what+" | 2.00 ms | – | – (1.50–2.50 ms) | 2 |\n"+
			"| F5: …: p99 | 4.00 ms | – | – (4.00–4.00 ms) | 2 |\n"+
			"| F5: "+b.lines[2].what+" | 5.00 ms | – | – (5.00–5.00 ms) | 2 |\n"+
			"| F5: …: p99 | 6.00 ms | – | – (6.00–6.00 ms) | 2 |\n",
		"1. commit: old\n    - machine: slow\n2. commit: new\n    - rounds: 2\n    - machine: fast\n",
	), page)
}

func TestSourceHasTheRoundsOfItsCaseAndTheKafkaBroker(t *testing.T) {
	f := facts{{factCommit, "new"}, {factKafka, "kfake"}}
	k := kafkaCases()
	page, err := publishRuns(t, resultsPage("| X: other | 1 |\n", "1. old\n"), oneRound(f, k[0], k[1]), oneRound(f, k[0]))
	require.NoError(t, err)
	assert.Regexp(t, `(\| K1: .* \| 2 \|\n){3}(\| K2: .* \| 3 \|\n){3}`, page)
	assert.Contains(t, page, "2. commit: new\n    - rounds: 2\n    - Kafka: kfake\n3. commit: new\n    - rounds: 1\n    - Kafka: kfake\n")
}

func TestUpdateRejectsAnUnclearSource(t *testing.T) {
	on := func(commit, machine string) savedRun {
		return oneRound(facts{{factCommit, commit}, {"machine", machine}}, latencyCases()[0])
	}
	valid := resultsPage("| X: other | 1 |\n", "1. old\n")
	for _, c := range []struct {
		want, page string
		runs       []savedRun
	}{
		{`commit differs ("a" and "b")`, valid, []savedRun{on("a", "x"), on("b", "x")}},
		{`machine differs ("x" and "y")`, valid, []savedRun{on("a", "x"), on("a", "y")}},
		{"run.json records no commit", valid, []savedRun{{}}},
		{"run.json records no commit", valid, []savedRun{on(unknownCommit, "x")}},
		{"number of a listed source", resultsPage("| X: other | 2 |\n", "1. old\n"), []savedRun{on("a", "x")}},
		{"### Sources", tableHeader + "| X: other | 1 |\n", []savedRun{on("a", "x")}},
	} {
		page, err := publishRuns(t, c.page, c.runs...)
		require.ErrorContains(t, err, c.want)
		assert.Equal(t, c.page, page)
	}
}

func TestREADMECanBeUpdated(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	f := facts{{factCommit, "new"}}

	page, err := publishRuns(t, string(readme), oneRound(f))
	require.NoError(t, err)
	assert.Equal(t, string(readme), page)

	page, err = publishRuns(t, string(readme), oneRound(f, cases(true)...))
	require.NoError(t, err)
	_, sources, _, _ := cutBlock(page, sourcesHeading)
	assert.Equal(t, describeSource(f, 1), strings.TrimPrefix(sources, "1. "), "a full run replaces every row")
}

func TestFindCommit(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	git := func(arguments ...string) string {
		out, err := exec.CommandContext(t.Context(), "git", append([]string{"-C", dir}, arguments...)...).CombinedOutput()
		require.NoError(t, err, "%s", out)
		return string(out)
	}
	bench := filepath.Join(dir, "bench")
	require.NoError(t, os.Mkdir(bench, 0o700))
	git("init")
	assert.Equal(t, unknownCommit, findCommit(t.Context(), nil, bench))

	git("-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "--allow-empty", "-m", "Start")
	head := git("rev-parse", "HEAD")[:8]
	require.NoError(t, os.WriteFile(filepath.Join(dir, "run.json"), nil, 0o600))
	assert.Equal(t, head, findCommit(t.Context(), nil, bench))
	require.NoError(t, os.Mkdir(filepath.Join(dir, "store"), 0o700))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "store", "new.go"), nil, 0o600))
	assert.Equal(t, head+" with uncommitted changes", findCommit(t.Context(), nil, bench))

	for modified, want := range map[string]string{"false": "01234567", "true": "01234567 with uncommitted changes"} {
		stamp := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789"}, {Key: "vcs.modified", Value: modified}}
		assert.Equal(t, want, findCommit(t.Context(), stamp, bench))
	}
}
