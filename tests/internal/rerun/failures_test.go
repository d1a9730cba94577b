//go:build extended

package main

import (
	"bytes"
	"encoding/json"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// failedTests returns the events of a package in which the named tests fail with the same output.
func failedTests(pkg, output string, names ...string) []event {
	events := []event{{Action: "start", Package: pkg}}
	for _, name := range names {
		events = append(events,
			event{Action: "run", Package: pkg, Test: name},
			event{Action: "output", Package: pkg, Test: name, Output: "    " + output + "\n"},
			event{Action: "fail", Package: pkg, Test: name},
		)
	}

	return append(events, event{Action: "output", Package: pkg, Output: "FAIL\n"}, event{Action: "fail", Package: pkg})
}

func rerunnable(t *testing.T, events ...[]event) ([]test, error) {
	t.Helper()

	var lines bytes.Buffer
	for _, e := range slices.Concat(events...) {
		require.NoError(t, json.NewEncoder(&lines).Encode(e))
	}

	return rerunnableFailures(&lines, nil)
}

func TestOrdinaryFailuresAreRerun(t *testing.T) {
	for _, output := range []string{"too late", "100 messages: double=0 lost=0", "it did not panic: but was late"} {
		failed, err := rerunnable(t, failedTests("p", output, "TestX/a/1", "TestX/a", "TestX", "TestY"))

		require.NoError(t, err, output)
		assert.Equal(t, []test{{pkg: "p", name: "TestX/a/1"}, {pkg: "p", name: "TestY"}}, failed)
	}
}

func TestGraveOutputIsNeverRerun(t *testing.T) {
	for _, output := range []string{
		"WARNING: DATA RACE",
		"testing.go:1490: race detected during execution of test",
		"panic: runtime error: index out of range",
		"fatal error: concurrent map writes",
		"found unexpected goroutines:",
		"Messages: a connection leaked",
		"100 messages: double=0 lost=1",
		"orders=100 charged=100 double=12 lost=0",
		`[]string{"effect doubled"}`,
		"VIOLATION: effect lost: billing",
		"answer published again",
		"Error: elements differ",
	} {
		inSubtest := []event{{Action: "output", Package: "p", Test: "TestX/a", Output: output + "\n"}}
		_, err := rerunnable(t, inSubtest, failedTests("p", "too late", "TestX"))
		assert.ErrorContains(t, err, "a bug even if it is rare", output)

		betweenTests := []event{{Action: "output", Package: "p", Output: output + "\n"}}
		_, err = rerunnable(t, betweenTests, failedTests("p", "too late", "TestX"))
		assert.ErrorContains(t, err, "a bug even if it is rare", output)
	}
}

func TestChecksForLostMessagesAreNeverRerun(t *testing.T) {
	for _, dir := range neverRerun {
		assert.DirExists(t, "../../../"+dir)

		_, err := rerunnable(t, failedTests(library+dir, "Not equal", "TestX"))
		assert.ErrorContains(t, err, "can mean a lost or duplicated message", dir)
	}

	_, err := rerunnable(t, failedTests("p", "Not equal", "TestReplicasHandleEachMessageOnce"))
	assert.ErrorContains(t, err, "can mean a lost or duplicated message")
}

func TestFlakyTestDoesNotExcuseAnotherFailure(t *testing.T) {
	cases := map[string]struct {
		other []event
		want  string
	}{
		"too many subtests": {other: failedTests("q", "too late", "TestY/a", "TestY/b", "TestY"), want: "3 tests failed"},
		"race in an example that passed": {
			other: []event{{Action: "output", Package: "p", Test: "Example", Output: "WARNING: DATA RACE\n"}},
			want:  "p Example reported a data race",
		},
		"too many tests": {other: failedTests("q", "too late", "TestY", "TestZ"), want: "3 tests failed"},
		"failed build":   {other: []event{{Action: "fail", Package: "q"}}, want: "q failed outside its tests"},
		"failed TestMain": {
			other: failedTests("q", ""),
			want:  "q failed outside its tests",
		},
		"exit after a test": {
			other: []event{{Action: "fail", Package: "q", Test: "TestY"}, {Action: "fail", Package: "q"}},
			want:  "q failed outside its tests",
		},
		"exit inside a test": {other: []event{{Action: "run", Package: "q", Test: "TestY"}}, want: "[q TestY] did not finish"},
		"killed go command":  {other: []event{{Action: "start", Package: "q"}}, want: "[q] did not finish"},
	}

	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			_, err := rerunnable(t, failedTests("p", "too late", "TestX"), c.other)
			assert.ErrorContains(t, err, c.want)
		})
	}
}

func TestRunWithoutFailedTestsIsNotExcused(t *testing.T) {
	_, err := rerunnable(t)
	assert.EqualError(t, err, "go test failed, but no test did")
}

func TestPackageWithoutEventsHasNotFinished(t *testing.T) {
	_, err := rerunnableFailures(new(bytes.Buffer), []string{"p"})
	assert.EqualError(t, err, "[p] did not finish")
}
