package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"
)

// usage is the CPU time, user and system, that a package has cost.
type usage struct {
	build time.Duration // compiling the package and its tests, and linking them
	run   time.Duration // the test binary and its child processes
}

func (u usage) total() time.Duration { return u.build + u.run }

// meter adds up the CPU time of "go test" commands by package.
type meter struct {
	root string // absolute path of the repository

	mu       sync.Mutex
	packages map[string]usage // by directory, relative to root
	total    time.Duration
}

func newMeter(root string) (*meter, error) {
	root, err := filepath.Abs(root)
	return &meter{root: root, packages: map[string]usage{}}, err
}

// run runs a "go test" command, and adds its CPU time.
func (m *meter) run(cmd *exec.Cmd) error {
	dir, err := os.MkdirTemp(os.Getenv("GOTMPDIR"), "gotest") // the services runner removes GOTMPDIR even after Ctrl-C
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()

	graph := filepath.Join(dir, "actions.json") // lists the runs of the compiler and the linker
	cmd.Args = slices.Insert(cmd.Args, len([]string{"go", "test"}), "-debug-actiongraph", graph)

	if err := cmd.Start(); err != nil {
		return err
	}

	stop := watchTests(cmd.Process.Pid)
	failure := cmd.Wait()
	runs := stop()

	m.mu.Lock()
	defer m.mu.Unlock()

	m.total += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	m.addRuns(runs)

	text, err := os.ReadFile(graph)
	if err == nil {
		err = m.addBuilds(text)
	}
	if err != nil && failure == nil { // the tests' result does not depend on the figures
		_, _ = fmt.Fprintln(os.Stderr, "gotest: read the build times:", err)
	}

	return failure
}

// addBuilds reads an action graph. Packages of other repositories count only toward the total.
func (m *meter) addBuilds(graph []byte) error {
	var actions []struct {
		Package         string
		CmdUser, CmdSys time.Duration
	}

	if err := json.Unmarshal(graph, &actions); err != nil {
		return err
	}

	for _, action := range actions {
		if rest, ours := strings.CutPrefix(action.Package, library); ours {
			dir := path.Join(".", strings.TrimSuffix(strings.TrimSuffix(rest, ".test"), "_test"))
			m.add(dir, usage{build: action.CmdUser + action.CmdSys})
		}
	}

	return nil
}

// addRuns takes the result of watchTests.
func (m *meter) addRuns(runs map[string]time.Duration) {
	for absolute, took := range runs {
		if dir, err := filepath.Rel(m.root, absolute); err == nil {
			m.add(filepath.ToSlash(dir), usage{run: took})
		}
	}
}

func (m *meter) add(dir string, more usage) {
	u := m.packages[dir]
	m.packages[dir] = usage{build: u.build + more.build, run: u.run + more.run}
}

// print writes a table with the most expensive package first. Packages that cost nothing, such as cached ones, are omitted.
func (m *meter) print(out io.Writer) {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	row := func(u usage, name string) {
		_, _ = fmt.Fprintf(table, "%.1f\t%.1f\t  %s\n", u.build.Seconds(), u.run.Seconds(), name)
	}
	_, _ = fmt.Fprintf(table, "build\trun\t  CPU seconds, without the shared servers\n")
	dirs := slices.Sorted(maps.Keys(m.packages))
	slices.SortStableFunc(dirs, func(a, b string) int { return cmp.Compare(m.packages[b].total(), m.packages[a].total()) })

	var sum usage
	for _, dir := range dirs {
		if u := m.packages[dir]; u.total() > 0 {
			row(u, dir)
			sum = usage{build: sum.build + u.build, run: sum.run + u.run}
		}
	}

	row(usage{build: m.total - sum.total()}, "dependencies and the go command")
	row(usage{build: m.total - sum.run, run: sum.run}, "total")
	_ = table.Flush()
}
