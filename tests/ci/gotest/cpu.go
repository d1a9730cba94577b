package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// usage is the CPU time, user and system, that a package has cost.
type usage struct {
	build time.Duration // compiling the package and its tests, and linking them
	run   time.Duration // the test binary and the processes that it has waited for
}

func (u usage) total() time.Duration { return u.build + u.run }

// meter adds up the CPU time of "go test" commands by package.
type meter struct {
	root     string           // absolute path of the repository
	packages map[string]usage // by directory, relative to root
	total    time.Duration
}

func newMeter(root string) (*meter, error) {
	root, err := filepath.Abs(root)
	if err == nil {
		root, err = filepath.EvalSymlinks(root)
	}
	return &meter{root: root, packages: map[string]usage{}}, err
}

// timesVariable names the directory in which timedExec leaves one file for each test binary.
const timesVariable = "WATERMILL_INBOX_TIMES"

// timedExec is the value of "go test -exec". It is part of the key of cached results, so it must not contain a path.
// It also shuffles the tests, because the go command's own -shuffle flag disables the cache.
const timedExec = `sh -c '"$0" -test.shuffle=on "$@"; status=$?; { pwd -P; times; } >"$` + timesVariable + `/$$"; exit $status'`

// actionGraph is the file in which the go command lists its compiler and linker runs.
const actionGraph = "actions.json"

// attach makes a "go test" command record its CPU time. Call finish after the command has ended.
func (m *meter) attach(cmd *exec.Cmd) (finish func() error, err error) {
	dir, err := os.MkdirTemp("", "gotest")
	if err != nil {
		return nil, err
	}
	cmd.Args = slices.Insert(cmd.Args, len([]string{"go", "test"}), "-exec", timedExec, "-debug-actiongraph", filepath.Join(dir, actionGraph))
	cmd.Env = append(cmd.Environ(), timesVariable+"="+dir)
	return func() error {
		if state := cmd.ProcessState; state != nil {
			m.total += state.UserTime() + state.SystemTime()
		}
		return errors.Join(m.read(os.DirFS(dir)), os.RemoveAll(dir))
	}, nil
}

func (m *meter) read(dir fs.FS) error {
	files, err := fs.ReadDir(dir, ".")
	if err != nil {
		return err
	}
	for _, file := range files {
		text, err := fs.ReadFile(dir, file.Name())
		if err != nil {
			return err
		}
		add := m.addRun
		if file.Name() == actionGraph {
			add = m.addBuilds
		}
		if err := add(text); err != nil {
			return fmt.Errorf("%s: %w", file.Name(), err)
		}
	}
	return nil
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

// addRun reads the output of timedExec: a directory, and four times of the form 1m2.5s.
func (m *meter) addRun(text []byte) error {
	dir, times, _ := strings.Cut(string(text), "\n")
	dir, err := filepath.Rel(m.root, dir)
	if err != nil {
		return err
	}
	for field := range strings.FieldsSeq(times) {
		took, err := time.ParseDuration(strings.ReplaceAll(field, ",", ".")) // some locales have a decimal comma
		if err != nil {
			return err
		}
		m.add(filepath.ToSlash(dir), usage{run: took})
	}
	return nil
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
