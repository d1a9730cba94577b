package services

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// command is a program with its arguments and environment. A local server inherits no variables, because the caller's
// PGPORT or ERL_FLAGS would change its behavior.
type command struct {
	path      string
	arguments []string
	directory string
	variables []string // the whole environment
	account   *account // nil means the current user

	stopSignal  syscall.Signal // requests a clean shutdown
	crashSignal syscall.Signal // simulates a crash
	deathSignal syscall.Signal // sent by the kernel if the parent process dies
}

func (c command) prepare(log *os.File) *exec.Cmd {
	cmd := exec.Command(c.path, c.arguments...)
	cmd.Dir = c.directory
	cmd.Env = c.variables
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = c.attributes()
	return cmd
}

// finish runs the command and waits for it to exit.
func (c command) finish(ctx context.Context, log string) error {
	p, err := c.launch(log)
	if err != nil {
		return err
	}

	select {
	case <-p.done:
	case <-ctx.Done():
		return errors.Join(ctx.Err(), p.crash())
	}

	if p.err != nil {
		return fmt.Errorf("%s: %w", p, p.err)
	}

	return nil
}

// process is a command that was started.
type process struct {
	command command
	cmd     *exec.Cmd
	done    chan struct{} // closed when the process exits
	err     error         // result of Wait; valid after done is closed
}

func (c command) launch(log string) (*process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}

	p := &process{command: c, cmd: c.prepare(file), done: make(chan struct{})}
	started := make(chan error, 1)
	go func() {
		// The kernel sends the death signal when the forking thread exits, even if the process continues. Lock the thread to
		// keep it alive for the child's lifetime.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()

		err := p.cmd.Start()
		_ = file.Close()
		started <- err

		if err == nil {
			p.err = p.cmd.Wait()
			close(p.done)
		}
	}()

	if err := <-started; err != nil {
		return nil, fmt.Errorf("starting %s: %w", c.path, err)
	}

	return p, nil
}

func (p *process) String() string { return filepath.Base(p.command.path) }

func (p *process) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// cpu returns the CPU time of a process that has ended, including the children that it has waited for.
func (p *process) cpu() time.Duration {
	return p.cmd.ProcessState.UserTime() + p.cmd.ProcessState.SystemTime()
}

// stop requests a clean shutdown, and kills the process after a timeout.
func (p *process) stop() error {
	if !p.ended() {
		_ = p.cmd.Process.Signal(p.command.stopSignal)
		suspendGroup(p.cmd.Process, false) // a frozen process cannot handle the signal
	}
	return p.gone()
}

// crash sends the crash signal to the process group and waits for it to exit.
func (p *process) crash() error {
	signalGroup(p.cmd.Process, p.command.crashSignal)
	return p.gone()
}

// gone waits for the whole process group to exit, and kills it after a timeout.
func (p *process) gone() error {
	insist := time.NewTimer(patience)
	defer insist.Stop()

	select {
	case <-p.done:
	case <-insist.C:
		signalGroup(p.cmd.Process, syscall.SIGKILL)
		<-p.done
		return fmt.Errorf("services: %s did not stop within %s and was killed", p, patience)
	}

	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()

	for groupAlive(p.cmd.Process) {
		select {
		case <-look.C:
		case <-insist.C:
			signalGroup(p.cmd.Process, syscall.SIGKILL)
			return fmt.Errorf("services: processes of %s were still there after %s and were killed", p, patience)
		}
	}

	return nil
}

// tail returns the last lines of a text.
func tail(text string, lines int) string {
	all := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// quote quotes word for a POSIX shell.
func quote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// script returns a shell script that runs the command with the script's arguments appended.
func (c command) script() string {
	words := append([]string{"env", "-i"}, c.variables...)
	if c.account != nil {
		words = append(c.account.become(), words...)
	}

	words = append(append(words, c.path), c.arguments...)
	for i, word := range words {
		words[i] = quote(word)
	}

	return fmt.Sprintf("#!/bin/sh\ncd %s && exec %s \"$@\"\n", quote(c.directory), strings.Join(words, " "))
}
