package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// event is one line of "go test -json"; see "go doc test2json".
type event struct {
	Action  string
	Package string
	Test    string
	Output  string
	Elapsed float64 // seconds
}

// test names a test or a subtest.
type test struct{ pkg, name string }

func (t test) String() string { return t.pkg + " " + t.name }

// within reports whether t is a subtest of other, at any depth.
func (t test) within(other test) bool {
	return t.pkg == other.pkg && strings.HasPrefix(t.name, other.name+"/")
}

type failure struct {
	test
	said  string
	tests int // number of failed tests, including the subtests that are rerun with this test
}

// report reads "go test" events. It prints one line for a passing package and the full output of a failing test.
type report struct {
	out         io.Writer
	output      map[test]*strings.Builder // output of each running test; an empty test name means the package
	running     map[test]bool
	passes      map[test]bool
	failures    []failure // tests to rerun; excludes parents that failed only because of a subtest
	broken      []string  // packages with a failure other than an ordinary test failure
	skipped     []string
	slow        []timed
	ran, passed int
	cached      int // packages whose result came from Go's cache
}

type timed struct {
	test
	took time.Duration
}

func newReport(out io.Writer) *report {
	return &report{out: out, output: map[test]*strings.Builder{}, running: map[test]bool{}, passes: map[test]bool{}}
}

func (r *report) read(events io.Reader) error {
	lines := bufio.NewReader(events)
	for {
		line, err := lines.ReadBytes('\n')
		if len(line) > 0 {
			r.line(line)
		}
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

func (r *report) line(line []byte) {
	var e event
	if json.Unmarshal(line, &e) != nil {
		r.print(string(line)) // plain output from the go command
		return
	}

	of := test{e.Package, e.Test}
	switch e.Action {
	case "build-output":
		r.print(e.Output)
	case "start", "run":
		r.running[of] = true
	case "output":
		if r.output[of] == nil {
			r.output[of] = &strings.Builder{}
		}
		r.output[of].WriteString(e.Output)
	case "pass", "fail", "skip":
		delete(r.running, of)
		if e.Test == "" {
			r.packageEnded(e, r.take(of))
		} else {
			r.testEnded(of, e, r.take(of))
		}
	}
}

func (r *report) take(of test) string {
	text := r.output[of]
	delete(r.output, of)
	if text == nil {
		return ""
	}
	return text.String()
}

func (r *report) testEnded(of test, e event, said string) {
	r.ran++

	// A slow subtest is reported instead of its parent.
	took := time.Duration(e.Elapsed * float64(time.Second))
	if took > slowLimit && !slices.ContainsFunc(r.slow, func(t timed) bool { return t.within(of) }) {
		r.slow = append(r.slow, timed{of, took})
	}

	switch e.Action {
	case "pass":
		r.passed++
		r.passes[of] = true
		if strings.Contains(said, dataRace) { // an example passes despite a data race
			r.print(said)
			r.broken = append(r.broken, of.pkg)
		}
	case "fail":
		r.print(said)
		r.failed(failure{of, said, 1})
	case "skip":
		r.skipped = append(r.skipped, of.String()+"\n"+said)
	}
}

// frame matches the status lines of "go test", such as "=== RUN".
var frame = regexp.MustCompile(`(?m)^\s*(=== |--- ).*\n`)

// failed records a test to rerun. A parent with its own output replaces its failed subtests. A parent without output
// failed only because of them, and is not recorded.
func (r *report) failed(f failure) {
	inner := func(other failure) bool { return other.within(f.test) }
	if slices.ContainsFunc(r.failures, inner) {
		if strings.TrimSpace(frame.ReplaceAllString(f.said, "")) == "" {
			return
		}

		for _, other := range r.failures {
			if inner(other) {
				f.said = other.said + f.said
				f.tests += other.tests
			}
		}

		r.failures = slices.DeleteFunc(r.failures, inner)
	}

	r.failures = append(r.failures, f)
}

// packageEnded prints a package's final output. For a passing package, it prints only the last line.
func (r *report) packageEnded(e event, said string) {
	if e.Action != "fail" {
		result := tail(said)
		if strings.Contains(result, "\t(cached)") {
			r.cached++
		}

		r.print(result)
		return
	}

	// A bare "FAIL" line shows that the test binary finished normally. A race between tests appears only in the package's
	// output. A test that was running when the process died has no final event, so its output is printed here.
	whole := slices.ContainsFunc(r.failures, func(f failure) bool { return f.pkg == e.Package }) &&
		slices.Contains(strings.Split(said, "\n"), "FAIL") && !grave.MatchString(said)
	for of := range r.running {
		if of.pkg == e.Package {
			whole = false
			delete(r.running, of)
		}
	}

	for of := range r.output {
		if of.pkg == e.Package {
			whole = false
			r.print(r.take(of))
		}
	}

	r.print(said)
	if !whole {
		r.broken = append(r.broken, e.Package)
	}
}

func tail(text string) string {
	lines := strings.SplitAfter(strings.TrimRight(text, "\n"), "\n")
	return lines[len(lines)-1] + "\n"
}

// unended returns the packages that have no result because "go test" died.
func (r *report) unended() (packages []string) {
	for of := range r.running {
		packages = append(packages, of.pkg)
	}
	slices.Sort(packages)
	return slices.Compact(packages)
}

const slowLimit = 20 * time.Second

// printSlow lists the tests that took longer than slowLimit, slowest first.
func (r *report) printSlow() {
	if len(r.slow) == 0 {
		return
	}
	slices.SortStableFunc(r.slow, func(a, b timed) int { return cmp.Compare(b.took, a.took) })
	r.print(fmt.Sprintf("tests over %s:\n", slowLimit))
	for _, t := range r.slow {
		r.print(fmt.Sprintf("%8.1fs  %s\n", t.took.Seconds(), strings.TrimPrefix(t.String(), library+"/")))
	}
}

// acceptSkips removes the skipped tests whose reason starts with prefix, and prints a count for each reason.
// It keeps the tests of the package directories in except.
func (r *report) acceptSkips(prefix string, except ...string) {
	counts := map[string]int{}
	r.skipped = slices.DeleteFunc(r.skipped, func(output string) bool {
		_, rest, found := strings.Cut(output, ": "+prefix)
		pkg, _, _ := strings.Cut(strings.TrimPrefix(output, library+"/"), " ")

		found = found && !slices.Contains(except, pkg)
		if found {
			rest, _, _ = strings.Cut(rest, "\n")
			counts[prefix+rest]++
			r.ran--
		}

		return found
	})

	for _, reason := range slices.Sorted(maps.Keys(counts)) {
		r.print(fmt.Sprintf("tests left out: %d (%s)\n", counts[reason], reason))
	}
}

func (r *report) print(text string) { _, _ = io.WriteString(r.out, text) }
