package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// fails returns the events of a package in which the named tests fail with the same output.
func fails(t *testing.T, said string, names ...string) string {
	t.Helper()

	var events strings.Builder
	add := func(e event) {
		line, err := json.Marshal(e)
		require.NoError(t, err)
		events.Write(append(line, '\n'))
	}

	for _, name := range names {
		add(event{Action: "run", Package: "p", Test: name})
		add(event{Action: "output", Package: "p", Test: name, Output: "=== RUN   " + name + "\n"})

		if said != "" {
			add(event{Action: "output", Package: "p", Test: name, Output: "    " + said + "\n"})
		}

		add(event{Action: "output", Package: "p", Test: name, Output: "--- FAIL: " + name + " (0.00s)\n"})
		add(event{Action: "fail", Package: "p", Test: name})
	}

	add(event{Action: "output", Package: "p", Output: "FAIL\n"})
	add(event{Action: "fail", Package: "p"})
	return events.String()
}

// passes returns the events of a run in which the named tests pass.
func passes(names ...string) string {
	events := ""
	for _, name := range names {
		events += `{"Action":"pass","Package":"p","Test":"` + name + `"}` + "\n"
	}
	return events + `{"Action":"pass","Package":"p"}`
}

func TestFlakyTestIsNamedAndTheRunPasses(t *testing.T) {
	out, ok, calls := judge(t, false, passing+fails(t, "too late", "TestX/a b (1)"), passes("TestX/a b (1)", "TestX"))
	assert.True(t, ok)
	assert.Equal(t, []string{"-race", "-count=1", "-run", `^TestX$/^a b \(1\)$`, "p"}, calls[1])
	assert.Contains(t, out, `rerunning the failed test: p -run '^TestX$/^a b \(1\)$'`)
	_, last, _ := strings.Cut(out, "\nFLAKY: ")
	assert.Contains(t, last, "p TestX/a b (1) passed when it ran again, alone")
	assert.Contains(t, last, "    too late\n")
	assert.True(t, strings.HasSuffix(last, "\nok (2 tests: 1 passed, 1 flaky, 0 skipped)\n"), last)
}

func TestSecondFailureFailsTheRun(t *testing.T) {
	out, ok, _ := judge(t, false, passing+fails(t, "too late", "TestX", "TestY"), passes("TestX"), fails(t, "too late", "TestY"))
	assert.False(t, ok)
	assert.Contains(t, out, "FLAKY: p TestX")
	assert.Contains(t, out, "\nFAIL: failed twice: p TestY (3 tests: 1 passed, 2 failed, 0 skipped)\n")
}

func TestWhatDoesNotRunAgainHasNotPassed(t *testing.T) {
	_, ok, _ := judge(t, false, passing+fails(t, "too late", "TestX"), passes())
	assert.False(t, ok)
	_, ok, _ = judge(t, false, passing+fails(t, "too late", "TestX/a"), passes("TestX"))
	assert.False(t, ok, "the name has changed")
	_, ok, _ = judge(t, true, passing+fails(t, "too late", "TestX"), `{"Action":"skip","Package":"p","Test":"TestX"}`)
	assert.False(t, ok)
}

func TestMoreThanTwoFailTheRun(t *testing.T) {
	out, ok, calls := judge(t, false, passing+fails(t, "too late", "TestX", "TestY", "TestZ"))
	assert.False(t, ok)
	assert.Len(t, calls, 1)
	assert.Contains(t, out, "3 tests failed")
}

func TestWhatIsNeverExcused(t *testing.T) {
	for _, said := range []string{
		"WARNING: DATA RACE",
		"testing.go:1490: race detected during execution of test",
		"panic: runtime error: index out of range",
		"fatal error: concurrent map writes",
		"found unexpected goroutines:",
		"Messages: a connection leaked",
		"100 messages: double=0 lost=1",
		"orders=100 charged=100 double=12 lost=0",
		"[]string{\"effect doubled\"}",
		"VIOLATION: effect lost: billing",
		"answer published again",
	} {
		out, ok, calls := judge(t, false, passing+fails(t, said, "TestX"))
		assert.False(t, ok, said)
		assert.Len(t, calls, 1, said)
		assert.Contains(t, out, "whatever a second one says", said)
	}

	for _, said := range []string{"100 messages: double=0 lost=0", "the broker lost=found", "it did not panic: but was late"} {
		_, ok, _ := judge(t, false, passing+fails(t, said, "TestX"), passes("TestX"))
		assert.True(t, ok, said)
	}
}

func TestLifecycleFailuresAreNotRerun(t *testing.T) {
	for dir, said := range map[string]string{"tests/e2e/lifecycle": "doubled: m1 has a second effect", "tests/e2e/retries": "Not equal", "tests/e2e/invisible": "effects of p0"} {
		assert.DirExists(t, "../../../"+dir)
		failed := strings.ReplaceAll(fails(t, said, "TestX"), `"Package":"p"`, `"Package":"`+library+"/"+dir+`"`)
		out, ok, calls := judge(t, false, passing+failed, passes("TestX"))
		assert.False(t, ok, dir)
		assert.Len(t, calls, 1, dir)
		assert.Contains(t, out, "so it is not rerun", dir)
	}
}

func TestRaceBetweenTestsIsNotExcusedByAFailureBesideIt(t *testing.T) {
	race := `{"Action":"output","Package":"p","Output":"WARNING: DATA RACE\n"}` + "\n"
	out, ok, _ := judge(t, false, passing+race+fails(t, "too late", "TestX"))
	assert.False(t, ok)
	assert.Contains(t, out, "FAIL: not by a test alone: p")
}

func TestRaceOfAnExampleThatPassedIsNotExcused(t *testing.T) {
	race := `{"Action":"output","Package":"p","Test":"ExampleX","Output":"WARNING: DATA RACE\n"}
{"Action":"pass","Package":"p","Test":"ExampleX"}
`
	_, ok, _ := judge(t, false, race+fails(t, "too late", "TestX"))
	assert.False(t, ok)
}

func TestEndThatNobodySawIsNotExcusedByAFailureBesideIt(t *testing.T) {
	died := strings.Replace(fails(t, "too late", "TestX"), `"FAIL\n"`, `"exit status 3\n"`, 1)
	out, ok, _ := judge(t, false, died)
	assert.False(t, ok)
	assert.Contains(t, out, "FAIL: not by a test alone: p")

	out, ok, _ = judge(t, false, `{"Action":"start","Package":"q"}`+"\n"+fails(t, "too late", "TestX"))
	assert.False(t, ok)
	assert.Contains(t, out, "FAIL: go test ended before q")
}

func TestSubtestsCountThoughTheirTestIsRunAgainWhole(t *testing.T) {
	out, ok, _ := judge(t, false, fails(t, "too late", "TestX/a", "TestX/b")+fails(t, "rows are left", "TestX"))
	assert.False(t, ok)
	assert.Contains(t, out, "3 tests failed")
}

// A failed subtest also fails its parent. The parent is rerun only if it reported an error itself.
func TestSubtestsRunAgainWithoutTheOthers(t *testing.T) {
	_, _, calls := judge(t, false, fails(t, "too late", "TestX/a")+fails(t, "", "TestX"), passes("TestX/a", "TestX"))
	assert.Equal(t, "^TestX$/^a$", calls[1][3])

	out, _, calls := judge(t, false, fails(t, "too late", "TestX/a")+fails(t, "rows are left", "TestX"), passes("TestX"))
	assert.Len(t, calls, 2)
	assert.Equal(t, "^TestX$", calls[1][3])
	_, last, _ := strings.Cut(out, "FLAKY: ")
	assert.Contains(t, last, "too late")
	assert.Contains(t, last, "rows are left")
}
