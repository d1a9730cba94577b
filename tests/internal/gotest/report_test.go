package main

import (
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

const passing = `{"Action":"start","Package":"a"}
{"Action":"output","Package":"a","Output":"-test.shuffle 1\n"}
{"Action":"run","Package":"a","Test":"TestX"}
{"Action":"output","Package":"a","Test":"TestX","Output":"--- PASS: TestX\n"}
{"Action":"pass","Package":"a","Test":"TestX","Elapsed":1.5}
{"Action":"output","Package":"a","Output":"PASS\n"}
{"Action":"output","Package":"a","Output":"ok  \ta\t0.1s\n"}
{"Action":"pass","Package":"a"}
{"Action":"output","Package":"b","Output":"?   \tb\t[no test files]\n"}
{"Action":"skip","Package":"b"}
`

const skipping = `{"Action":"output","Package":"c","Test":"TestY","Output":"    y_test.go:3: no server\n"}
{"Action":"skip","Package":"c","Test":"TestY"}
{"Action":"pass","Package":"c"}
`

const failing = `{"Action":"output","Package":"d","Test":"TestZ","Output":"    z_test.go:9: wrong\n"}
{"Action":"fail","Package":"d","Test":"TestZ"}
{"Action":"output","Package":"d","Test":"TestHung","Output":"panic: test timed out\n"}
{"Action":"output","Package":"d","Output":"-test.shuffle 7\n"}
{"Action":"output","Package":"d","Output":"FAIL\td\t0.1s\n"}
{"Action":"fail","Package":"d"}
{"ImportPath":"e","Action":"build-output","Output":"e.go:1: syntax error\n"}
not json
`

const died = `{"Action":"run","Package":"f","Test":"TestHung"}
{"Action":"output","Package":"f","Test":"TestHung","Output":"signal: killed\n"}
{"Action":"fail","Package":"f"}
`

// judge returns the verdict on simulated runs. Each element of runs holds the events of one "go test" call.
func judge(t *testing.T, allowSkips bool, runs ...string) (out string, ok bool, calls [][]string) {
	t.Helper()
	return judgeOf(t, nil, allowSkips, runs...)
}

// judgeOf is like judge, but expects results for the given packages.
func judgeOf(t *testing.T, expected []string, allowSkips bool, runs ...string) (out string, ok bool, calls [][]string) {
	t.Helper()

	var printed strings.Builder
	v := verdict{out: &printed, allowSkips: allowSkips, run: func(flags, packages []string, read func(io.Reader) error) error {
		require.Less(t, len(calls), len(runs), "one run more than expected: %v", packages)
		events := runs[len(calls)]
		calls = append(calls, slices.Concat(flags, packages))
		require.NoError(t, read(strings.NewReader(events)))
		if strings.Contains(events, `"Action":"fail"`) {
			return &exec.ExitError{ProcessState: &os.ProcessState{}}
		}
		return nil
	}}

	ok = v.of([]string{"-race"}, expected)
	return printed.String(), ok, calls
}

func TestPassingPackagesAreOneLineEach(t *testing.T) {
	out, ok, _ := judge(t, false, passing)
	assert.True(t, ok)
	assert.Equal(t, "ok  \ta\t0.1s\n?   \tb\t[no test files]\nok (1 tests: 1 passed, 0 flaky, 0 skipped)\n", out)
}

func TestSkippedTestFailsTheRun(t *testing.T) {
	out, ok, _ := judge(t, false, passing+skipping)
	assert.False(t, ok)
	assert.Contains(t, out, "SKIPPED c TestY\n    y_test.go:3: no server\n")

	_, ok, _ = judge(t, true, passing+skipping)
	assert.True(t, ok, "the servers are somebody else's")
}

func TestFailureIsShownInFull(t *testing.T) {
	out, ok, _ := judge(t, false, passing+failing)
	assert.False(t, ok)
	for _, said := range []string{"wrong", "test timed out", "-test.shuffle 7", "FAIL\td", "syntax error", "not json"} {
		assert.Contains(t, out, said)
	}
}

func TestProcessThatDiedIsNotRunAgain(t *testing.T) {
	out, ok, _ := judge(t, false, passing+died)
	assert.False(t, ok)
	assert.Contains(t, out, "signal: killed")
	assert.Contains(t, out, "FAIL: not by a test alone: f")
}

func TestPackageOfWhichNothingIsHeardIsAFailure(t *testing.T) {
	_, ok, _ := judgeOf(t, []string{"a", "b"}, false, passing)
	assert.True(t, ok)
	out, ok, _ := judgeOf(t, []string{"a", "b", "c"}, false, passing+fails(t, "too late", "TestX"))
	assert.False(t, ok)
	assert.Contains(t, out, "FAIL: go test ended before c")
}

func TestNothingRanIsAFailure(t *testing.T) {
	_, ok, _ := judge(t, false, "")
	assert.False(t, ok)
}

func TestInnermostSlowTestsAreListedOnRequest(t *testing.T) {
	const events = `{"Action":"pass","Package":"a","Test":"TestX/long","Elapsed":21}
{"Action":"pass","Package":"a","Test":"TestX","Elapsed":22}
{"Action":"pass","Package":"a","Test":"TestY/first","Elapsed":15}
{"Action":"pass","Package":"a","Test":"TestY/second","Elapsed":15}
{"Action":"pass","Package":"a","Test":"TestY","Elapsed":30}
{"Action":"pass","Package":"a","Test":"TestZ","Elapsed":20}
`

	output := func(m *meter) string {
		var out strings.Builder
		assert.True(t, verdict{out: &out, meter: m, run: func(_, _ []string, read func(io.Reader) error) error {
			return read(strings.NewReader(events))
		}}.of(nil, nil))
		return out.String()
	}

	assert.Equal(t, "ok (6 tests: 6 passed, 0 flaky, 0 skipped)\n", output(nil))
	out := output(&meter{})
	assert.Contains(t, out, "CPU seconds")
	assert.Contains(t, out, "tests over 20s:\n    30.0s  a TestY\n    21.0s  a TestX/long\nok")
}

func TestOnlyTheCoreTierMayDeferTests(t *testing.T) {
	accepts := func(allowDeferred bool, events string) bool {
		return verdict{out: io.Discard, allowDeferred: allowDeferred, run: func(_, _ []string, read func(io.Reader) error) error {
			return read(strings.NewReader(events))
		}}.of(nil, nil)
	}

	deferred := strings.Replace(skipping, "no server", testutil.Deferred, 1)
	assert.True(t, accepts(true, passing+deferred))
	assert.False(t, accepts(false, passing+deferred))
	assert.False(t, accepts(true, passing+skipping))
	assert.False(t, accepts(true, deferred), "no test ran")

	excluded := strings.ReplaceAll(deferred, `"c"`, `"`+library+"/"+coreOnly[0]+`"`)
	assert.False(t, accepts(true, passing+excluded), "neither tier would run the test")
}

func TestSkipForAnOldPostgresIsReported(t *testing.T) {
	out, ok, _ := judge(t, false, passing+strings.Replace(skipping, "no server", testutil.OldPostgres+": x needs version 13", 1))
	assert.True(t, ok)
	assert.Contains(t, out, "\ntests left out: 1 (Postgres is too old: x needs version 13)\n")
}
