package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

const (
	// noCache is the flag of "go test" that disables its cache.
	noCache = "-count=1"

	// exitTestsFailed is the exit code of a "go test" that has finished, and has reported a failure.
	exitTestsFailed = 1
)

// commands returns one "go test" command for each build.
func (p packages) commands(flags, paths []string) map[build]*exec.Cmd {
	commands := map[build]*exec.Cmd{}
	for _, importPath := range paths {
		for _, b := range p.buildsOf(importPath, flags) {
			if commands[b] == nil {
				commands[b] = p.command(b, flags)
			}
			commands[b].Args = append(commands[b].Args, importPath)
		}
	}

	return commands
}

// buildsOf returns the package's build. If that build is cached and skips untracked tests, a second one runs them.
func (p packages) buildsOf(importPath string, flags []string) []build {
	whole := p.builds[importPath]
	if slices.Contains(flags, noCache) { // as in the rerun of a failed test
		whole.cached = false
	}
	if !whole.cached || p.untracked[importPath] == nil {
		return []build{whole}
	}

	untracked := whole
	untracked.cached = false
	untracked.run = matchAny(p.untracked)
	return []build{whole, untracked}
}

// command returns the "go test" command of a build, without its packages.
func (p packages) command(b build, flags []string) *exec.Cmd {
	cmd := exec.Command("go", "test", "-json")
	cmd.Dir = filepath.Join(p.root, b.module)

	if !b.cached { // each of these flags disables the cache
		cmd.Args = append(cmd.Args, noCache, "-shuffle=on")
	}
	if b.concurrent > 0 {
		cmd.Args = append(cmd.Args, "-p="+strconv.Itoa(b.concurrent))
	}
	if b.run != "" {
		cmd.Args = append(cmd.Args, "-run="+b.run) // a rerun's -run comes later, and wins
	}
	if skip := p.skipPattern(b); skip != "" {
		cmd.Args = append(cmd.Args, "-skip="+skip)
	}

	cmd.Args = append(cmd.Args, flags...)
	if b.noRace { // without the flags in RACE (.ci/settings.mk), the build shares its cache with the linter
		cmd.Args = slices.DeleteFunc(cmd.Args, func(arg string) bool {
			return arg == "-race" || arg == "-trimpath" || strings.HasPrefix(arg, "-gcflags=")
		})
	}

	cmd.Env = cmd.Environ()
	if b.cached {
		cmd.Env = append(cmd.Env, services.HideAddresses()...)

		// t.TempDir reads this variable, and package services gives it a new value in every run.
		cmd.Env = append(cmd.Env, "GOTMPDIR=")
	}

	workspace := "GOWORK="
	if b.module != "" {
		workspace += "off"
	}
	cmd.Env = append(cmd.Env, workspace)

	return cmd
}

// skipPattern returns the pattern of the tests that a build leaves to another tier or build, or "" if there are none.
func (p packages) skipPattern(b build) string {
	var patterns []string
	if b.cached && len(p.untracked) > 0 {
		patterns = append(patterns, matchAny(p.untracked))
	}

	// The tier's pattern comes last. Go stops at the first alternative that matches a test even in part, and a
	// pattern for subtests, such as otherDrivers, matches every test in part.
	if p.skip != "" {
		patterns = append(patterns, p.skip)
	}

	return strings.Join(patterns, "|")
}

// runCommands runs the commands of the cached builds concurrently, and then the others. A package can be in both
// groups, and the order keeps its two series of events apart. The second group also finds its packages compiled.
func (p packages) runCommands(commands map[build]*exec.Cmd, events io.Writer) error {
	run := (*exec.Cmd).Run
	if p.meter != nil {
		run = p.meter.run
	}

	var testsFailed atomic.Pointer[exec.ExitError]
	for _, cached := range []bool{true, false} {
		var tests errgroup.Group
		for b, cmd := range commands {
			if b.cached != cached {
				continue
			}

			cmd.Stdout = &lines{out: events}
			cmd.Stderr = os.Stderr
			tests.Go(func() error {
				var exit *exec.ExitError
				err := run(cmd)
				if errors.As(err, &exit) && exit.ExitCode() == exitTestsFailed {
					testsFailed.Store(exit)
					return nil
				}
				return err
			})
		}

		// A command that died may have omitted tests of a package that another command has reported as passed.
		// The error is not wrapped, because the verdict would take an ExitError for failed tests, and rerun those.
		if err := tests.Wait(); err != nil {
			return errors.New("a command ended early: " + err.Error())
		}
	}

	if exit := testsFailed.Load(); exit != nil {
		return exit
	}
	return nil
}

// goTest tests the packages, and passes the events of "go test" to read.
func (p packages) goTest(flags, paths []string, read func(events io.Reader) error) error {
	events, out := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		ended <- p.runCommands(p.commands(flags, paths), out)
		_ = out.Close()
	}()

	if err := read(events); err != nil {
		_ = events.CloseWithError(err) // unblocks the commands that still write events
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
