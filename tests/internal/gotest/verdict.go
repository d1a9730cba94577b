package main

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// maxFlaky is the maximum number of failed tests to rerun. More failures than that fail the run.
const maxFlaky = 2

// verdict decides whether a test run passes. A test can fail by chance on a busy machine, so a failed test is rerun in
// isolation after the others. If it then passes, it is reported as flaky so that it gets fixed.
type verdict struct {
	out           io.Writer
	allowSkips    bool
	allowDeferred bool   // tests may skip with testutil.Deferred
	noRerun       bool   // every failure is final
	meter         *meter // if set, the CPU times and the slow tests are printed before the result
	run           func(flags, packages []string, read func(events io.Reader) error) error
}

// of tests the packages and reports whether the run passed.
func (v verdict) of(flags, packages []string) bool {
	r := newReport(v.out)
	for _, path := range packages {
		r.running[test{pkg: path}] = true // a package without events counts as untested
	}

	failed := v.run(flags, packages, r.read)
	if v.meter != nil {
		v.meter.print(v.out)
		r.printSlow()
	}

	r.acceptSkips(testutil.OldPostgres)
	r.acceptSkips(testutil.NoVersionList)

	if v.allowDeferred {
		r.acceptSkips(testutil.Deferred, coreOnly...)
	}

	for _, skip := range r.skipped {
		r.print("SKIPPED " + skip)
	}

	if len(packages) > 0 {
		r.print(fmt.Sprintf("%d of %d packages were cached\n", r.cached, len(packages)))
	}

	word := "ok"
	wrong := v.wrong(r, failed)
	if wrong == "" {
		wrong = v.again(r, flags)
	}
	if wrong != "" {
		word = "FAIL: " + wrong
	}

	r.print(fmt.Sprintf("%s (%d tests: %d passed, %d %s, %d skipped)\n", word,
		r.ran, r.passed, len(r.failures), map[bool]string{true: "flaky", false: "failed"}[wrong == ""], len(r.skipped)))
	return wrong == ""
}

// wrong returns the reason why the run fails regardless of reruns, or "" if there is none.
func (v verdict) wrong(r *report, failed error) string {
	var exit *exec.ExitError
	switch {
	case failed != nil && !errors.As(failed, &exit):
		return fmt.Sprintf("go test: %v", failed)
	case len(r.broken) > 0:
		return "not by a test alone: " + strings.Join(r.broken, ", ")
	case len(r.unended()) > 0:
		return "go test ended before " + strings.Join(r.unended(), ", ")
	case failed != nil && len(r.failures) == 0:
		return fmt.Sprintf("go test: %v", failed)
	case r.ran == 0:
		return "no test ran"
	case len(r.skipped) > 0 && !v.allowSkips:
		return "tests were skipped though every server was started for them"
	}

	tests := 0
	for _, f := range r.failures {
		tests += f.tests
		if found := grave.FindString(f.said); found != "" {
			return fmt.Sprintf("%s: %q fails a run whatever a second one says", f.test, found)
		}

		if v.noRerun || slices.Contains(neverRerun, strings.TrimPrefix(f.pkg, library+"/")) {
			return fmt.Sprintf("%s: a failure in this package can mean a lost or duplicated message, so it is not rerun", f.test)
		}
	}

	if tests > maxFlaky {
		return fmt.Sprintf("%d tests failed, and more than %d are not run again", tests, maxFlaky)
	}

	return ""
}

// grave matches output that indicates a bug even if it is rare: a data race, a panic, a leaked goroutine or
// connection, or a lost or duplicated message.
var grave = regexp.MustCompile(`(?m)` + dataRace + `|race detected|^\s*(panic|fatal error): .*|unexpected goroutines|connection leaked` +
	`|\b(lost|double)=-?[1-9]\d*|effect (lost|doubled|without a commit)|answer (lost|published again)`)

const dataRace = "DATA RACE"

// again reruns each failed test in isolation and describes those that fail again. goleak checks only packages without
// failures, so a leak in the package's other tests is not detected until the next run.
func (v verdict) again(r *report, flags []string) string {
	var flaky, failed []string
	for _, f := range r.failures {
		r.print(fmt.Sprintf("\nrerunning the failed test: %s -run '%s'\n", f.pkg, f.pattern()))
		second := newReport(v.out)
		err := v.run(append(slices.Clone(flags), noCache, "-run", f.pattern()), []string{f.pkg}, second.read)
		switch {
		case err != nil:
			failed = append(failed, f.String())
		case !second.passes[f.test]:
			failed = append(failed, f.String()+" (did not run again)")
		default:
			flaky = append(flaky, fmt.Sprintf("\nFLAKY: %s passed when it ran again, alone. Fix it in the next change. At first it said:\n%s", f.test, f.said))
		}
	}

	for _, text := range flaky {
		r.print(text)
	}

	if len(failed) > 0 {
		return "failed twice: " + strings.Join(failed, ", ")
	}

	return ""
}

// pattern returns the "go test -run" pattern that matches only this test.
func (t test) pattern() string {
	parts := strings.Split(t.name, "/")
	for i, part := range parts {
		parts[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	return strings.Join(parts, "/")
}
