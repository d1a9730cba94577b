package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// maxFlaky is the number of failures that a run can blame on chance.
const maxFlaky = 2

const library = "github.com/watermill-inbox/watermill-inbox/"

// neverRerun lists the packages that check for lost and duplicated messages with ordinary assertions, which
// graveOutput cannot recognize.
var neverRerun = []string{
	"tests/e2e/ambient", "tests/e2e/consumers", "tests/e2e/inbox", "tests/e2e/invisible", "tests/e2e/jobs",
	"tests/e2e/lifecycle", "tests/e2e/middlewares", "tests/e2e/outbox", "tests/e2e/paths", "tests/e2e/patterns",
	"tests/e2e/retries", "tests/e2e/statements", "tests/e2e/upgrade", "tests/storetest",
}

// graveName matches the tests of such checks in the other packages.
var graveName = regexp.MustCompile(`Once|Twice|Lose|Lost|Duplicate|EveryMessage|Model`)

// graveOutput matches what indicates a bug even if it is rare: a data race, a panic, a leaked goroutine or connection,
// or a lost or duplicated message.
var graveOutput = regexp.MustCompile(`(?m)DATA RACE|race detected|^\s*(panic|fatal error): .*|unexpected goroutines|connection leaked` +
	`|\b(lost|double)=-?[1-9]\d*|effect (lost|doubled|without a commit)|answer (lost|published again)|elements differ`)

// event is one line of "go test -json"; see "go doc test2json".
type event struct {
	Action  string
	Package string
	Test    string
	Output  string
}

// test names a test function or a subtest. Without a name, it stands for its package.
type test struct{ pkg, name string }

func (t test) String() string { return strings.TrimSpace(t.pkg + " " + t.name) }

// results is what the events say about each package and test function. Subtests count as part of their function.
type results struct {
	output     map[test][]string
	unfinished map[test]bool
	failed     []test

	// failedCases has the failed tests and subtests, without those that have a failed subtest.
	failedCases []test
}

func readResults(events io.Reader, packages []string) (*results, error) {
	r := &results{output: map[test][]string{}, unfinished: map[test]bool{}}
	for _, pkg := range packages {
		r.unfinished[test{pkg: pkg}] = true
	}

	for decoder := json.NewDecoder(events); decoder.More(); {
		var e event
		if err := decoder.Decode(&e); err != nil {
			return nil, fmt.Errorf("read the events: %w", err)
		}
		r.add(e)
	}

	return r, nil
}

func (r *results) add(e event) {
	name, _, isSubtest := strings.Cut(e.Test, "/")
	t := test{pkg: e.Package, name: name}

	if e.Action == "output" {
		r.output[t] = append(r.output[t], e.Output)
	}
	if e.Action == "fail" && e.Test != "" {
		r.addFailedCase(test{pkg: e.Package, name: e.Test})
	}
	if isSubtest {
		return
	}

	switch e.Action {
	case "start", "run":
		r.unfinished[t] = true
	case "pass", "skip":
		delete(r.unfinished, t)
	case "fail":
		delete(r.unfinished, t)
		r.failed = append(r.failed, t)
	}
}

// addFailedCase relies on the order of the events: a test fails after its subtests.
func (r *results) addFailedCase(t test) {
	isSubtest := func(other test) bool { return other.pkg == t.pkg && strings.HasPrefix(other.name, t.name+"/") }
	if !slices.ContainsFunc(r.failedCases, isSubtest) {
		r.failedCases = append(r.failedCases, t)
	}
}

// rerunnableFailures returns the failed tests and subtests of a run of the packages. It returns an error if a second pass
// could not excuse them.
func rerunnableFailures(events io.Reader, packages []string) ([]test, error) {
	r, err := readResults(events, packages)
	if err != nil {
		return nil, err
	}

	if len(r.unfinished) > 0 {
		byName := func(a, b test) int { return strings.Compare(a.String(), b.String()) }
		return nil, fmt.Errorf("%v did not finish", slices.SortedFunc(maps.Keys(r.unfinished), byName))
	}

	// An example passes despite a data race, so the output of passed tests counts too.
	for t, lines := range r.output {
		if slices.Contains(lines, "WARNING: DATA RACE\n") {
			return nil, fmt.Errorf("%s reported a data race, which is a bug even if it is rare", t)
		}
	}

	for _, t := range r.failed {
		if err := r.checkFailure(t); err != nil {
			return nil, err
		}
	}

	if len(r.failedCases) == 0 {
		return nil, errors.New("go test failed, but no test did")
	}
	if len(r.failedCases) > maxFlaky {
		return nil, fmt.Errorf("%d tests failed, and at most %d can be flaky", len(r.failedCases), maxFlaky)
	}

	return r.failedCases, nil
}

// checkFailure returns an error if the failure of a test or package is final.
func (r *results) checkFailure(t test) error {
	if found := graveOutput.FindString(strings.Join(r.output[t], "")); found != "" {
		return fmt.Errorf("%s reported %q, which is a bug even if it is rare", t, found)
	}

	if t.name != "" {
		if slices.Contains(neverRerun, strings.TrimPrefix(t.pkg, library)) || graveName.MatchString(t.name) {
			return fmt.Errorf("the failure of %s can mean a lost or duplicated message", t)
		}
		return nil
	}

	// A test binary prints a bare "FAIL" after its last test. Without that line, some tests may not have run.
	ranEveryTest := slices.Contains(r.output[t], "FAIL\n")
	hasFailedTest := slices.ContainsFunc(r.failed, func(other test) bool { return other.pkg == t.pkg && other.name != "" })
	if !ranEveryTest || !hasFailedTest {
		return fmt.Errorf("%s failed outside its tests", t)
	}

	return nil
}
