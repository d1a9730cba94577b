package main

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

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
			if b.concurrent > 0 {
				cmd.Args = append(cmd.Args, "-p="+strconv.Itoa(b.concurrent))
			}
			if b.run != "" {
				cmd.Args = append(cmd.Args, "-run="+b.run) // a rerun's -run comes later, and wins
			}

			cmd.Args = append(cmd.Args, flags...)
			if b.noRace { // without the flags in RACE (.ci/settings.mk), the build shares its cache with go vet and the linter
				cmd.Args = slices.DeleteFunc(cmd.Args, func(arg string) bool {
					return arg == "-race" || arg == "-trimpath" || strings.HasPrefix(arg, "-gcflags=")
				})
			}

			cmd.Dir = p.root
			workspace := "GOWORK="
			if b.oldest {
				workspace += "off"
			}

			cmd.Env = cmd.Environ()
			if b.cached { // t.TempDir reads this variable, and package services gives it a new value in every run
				cmd.Env = append(cmd.Env, "GOTMPDIR=")
			}
			if p.toolchain != "" { // an inherited GOROOT belongs to another release
				cmd.Env = append(cmd.Env, "GOTOOLCHAIN="+p.toolchain, "GOROOT=")
			}

			cmd.Env = append(cmd.Env, workspace)
			commands[b] = cmd
		}

		commands[b].Args = append(commands[b].Args, importPath)
	}

	return commands
}

// goTest runs the commands concurrently and passes their events to read. The commands of cached packages get a head start
// until their first event, so that the other commands do not compile the same dependencies again.
func (p packages) goTest(flags, paths []string, read func(events io.Reader) error) error {
	events, out := io.Pipe()
	commands := p.commands(flags, paths)

	run := (*exec.Cmd).Run
	if p.meter != nil {
		run = p.meter.run
	}

	ended := make(chan error, 1)
	go func() {
		var tests errgroup.Group
		for _, cached := range []bool{true, false} {
			var compiling sync.WaitGroup
			for b, cmd := range commands {
				if b.cached != cached {
					continue
				}

				compiling.Add(1)
				compiled := sync.OnceFunc(compiling.Done)
				cmd.Stdout = &lines{out: out, onWrite: compiled}
				cmd.Stderr = os.Stderr

				tests.Go(func() error {
					defer compiled()
					return run(cmd)
				})
			}

			compiling.Wait()
		}

		ended <- tests.Wait()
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
	out     io.Writer
	onWrite func() // optional
	rest    []byte
}

func (l *lines) Write(text []byte) (int, error) {
	if l.onWrite != nil {
		l.onWrite()
	}

	l.rest = append(l.rest, text...)
	end := bytes.LastIndexByte(l.rest, '\n') + 1
	if end == 0 {
		return len(text), nil
	}

	_, err := l.out.Write(l.rest[:end])
	l.rest = append(l.rest[:0], l.rest[end:]...)
	return len(text), err
}
