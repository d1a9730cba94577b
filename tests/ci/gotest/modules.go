package main

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

const library = "github.com/watermill-inbox/watermill-inbox"

// packages are the packages of a tier.
type packages struct {
	root   string
	paths  []string         // import paths, in starting order
	builds map[string]build // by import path

	files []testFile // of the whole repository
	meter *meter     // optional
}

// testFile is a file of tests.
type testFile struct {
	dir, name string
	tagged    bool // it has the build tag matrix
	source    []byte
}

// build describes how a package is compiled, and which of its tests run.
type build struct {
	oldest bool // without the workspace
	noRace bool
	cached bool   // Go may reuse an earlier result
	run    string // pattern of the tests; default: all
}

// list finds the tier's packages that have tests. It walks the tree because
// "go list" would download the dependencies of excluded packages.
func (p plan) list(root string) (packages, error) {
	tree := os.DirFS(root)
	var dirs []string
	var files []testFile
	modules := map[string]string{} // by package directory
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if !entry.IsDir() {
			if !strings.HasSuffix(name, "_test.go") {
				return nil
			}
			source, err := fs.ReadFile(tree, name)
			header, _, _ := bytes.Cut(source, []byte("\npackage "))
			file := testFile{dir: path.Dir(name), name: entry.Name(), tagged: matrixTag.Match(header), source: source}
			files = append(files, file)
			if !file.tagged && !slices.Contains(dirs, file.dir) {
				dirs = append(dirs, file.dir)
			}
			return err
		}
		if name != "." && ignored.MatchString(entry.Name()) {
			return fs.SkipDir
		}
		modules[name] = modules[path.Dir(name)]
		if _, err := fs.Stat(tree, path.Join(name, "go.mod")); err == nil {
			modules[name] = name
		}
		return nil
	})
	found := packages{root: root, builds: map[string]build{}, files: files}
	for _, dir := range slices.Concat(slowFirst, dirs) {
		importPath := path.Join(library, dir)
		if !slices.Contains(dirs, dir) || !p.includes(dir) || slices.Contains(found.paths, importPath) {
			continue
		}
		found.paths = append(found.paths, importPath)
		noRace := slices.Contains(p.noRace, dir)
		b := build{oldest: p.oldest && modules[dir] == "." && !noRace, noRace: noRace, cached: cacheable(dir, modules[dir], files)}
		if p.tests[dir] != nil {
			b.run = matchAny(p.tests)
		}
		found.builds[importPath] = b
	}
	return found, err
}

// needsMore matches the imports of a test that uses a server or another program. Go's cache does not notice when those change.
var needsMore = regexp.MustCompile(`"(os/exec|` + regexp.QuoteMeta(library) + `/tests/services[^"]*)"`)

// cacheable reports whether Go's cache knows all inputs of a package's tests.
// It does not know the files outside a module, which the tests of nested modules can read.
func cacheable(dir, module string, files []testFile) bool {
	if dir == "tests/e2e/kafka" { // its broker runs in the test process
		return os.Getenv("WATERMILL_INBOX_KAFKA_BROKERS") == ""
	}
	return module == "." && !slices.ContainsFunc(files, func(file testFile) bool { return file.dir == dir && needsMore.Match(file.source) })
}

// ignored matches the directory names that the go command ignores.
var ignored = regexp.MustCompile(`^([._].*|testdata|vendor)$`)

// matrixTag matches a build constraint that requires the tag matrix, such as "matrix" or "unix && matrix".
var matrixTag = regexp.MustCompile(`(?m)^//go:build (.* )?matrix\b`)

// commands returns one "go test" command for each build.
func (p packages) commands(flags, paths []string) map[build]*exec.Cmd {
	commands := map[build]*exec.Cmd{}
	for _, importPath := range paths {
		b := p.builds[importPath]
		if commands[b] == nil {
			cmd := exec.Command("go", "test", "-json")
			if !b.cached { // each of these flags disables the cache
				cmd.Args = append(cmd.Args, "-count=1", "-shuffle=on")
			}
			if b.run != "" {
				cmd.Args = append(cmd.Args, "-run="+b.run) // a rerun's -run comes later, and wins
			}
			cmd.Args = append(cmd.Args, flags...)
			if b.noRace { // without the flags in the Makefile's RACE, the build shares its cache with make test
				cmd.Args = slices.DeleteFunc(cmd.Args, func(arg string) bool {
					return arg == "-race" || arg == "-trimpath" || strings.HasPrefix(arg, "-gcflags=")
				})
			}
			cmd.Dir = p.root
			workspace := "GOWORK="
			if b.oldest {
				workspace += "off"
			}
			cmd.Env = append(cmd.Environ(), workspace)
			commands[b] = cmd
		}
		commands[b].Args = append(commands[b].Args, importPath)
	}
	return commands
}

// goTest runs the commands and passes their events to read. The cached packages run first, so that their commands
// and the others do not compile the same dependencies concurrently.
func (p packages) goTest(flags, paths []string, read func(events io.Reader) error) error {
	events, out := io.Pipe()
	commands, run := p.commands(flags, paths), (*exec.Cmd).Run
	if p.meter != nil {
		run = p.meter.run
	}
	ended := make(chan error, 1)
	go func() {
		var failure error
		for _, cached := range []bool{true, false} {
			var tests errgroup.Group
			for b, cmd := range commands {
				if b.cached == cached {
					cmd.Stdout, cmd.Stderr = &lines{out: out}, os.Stderr
					tests.Go(func() error { return run(cmd) })
				}
			}
			failure = cmp.Or(failure, tests.Wait())
		}
		ended <- failure
		_ = out.Close()
	}()
	if err := read(events); err != nil {
		_ = events.CloseWithError(err) // nobody reads on, so the tests must not wait for it
		return errors.Join(err, <-ended)
	}
	return <-ended
}

// lines writes whole lines, so that the output of concurrent commands does not mix.
type lines struct {
	out  io.Writer
	rest []byte
}

func (l *lines) Write(text []byte) (int, error) {
	l.rest = append(l.rest, text...)
	end := bytes.LastIndexByte(l.rest, '\n') + 1
	if end == 0 {
		return len(text), nil
	}
	_, err := l.out.Write(l.rest[:end])
	l.rest = append(l.rest[:0], l.rest[end:]...)
	return len(text), err
}
