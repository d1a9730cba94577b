package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
)

// roleFlag is the internal flag with which the program starts itself as a child process.
const roleFlag = "-role"

// process is a child process, which runs this program in one role.
//
// The child reads its childConfig from standard input and then works until that pipe is closed. This
// also happens if the parent dies, so no child is left running. The child closes its standard
// output to signal that it has started.
type process struct {
	role  string
	cmd   *exec.Cmd
	stdin io.WriteCloser
	log   *logTail

	started chan struct{} // closed when the process has started working
	exited  chan struct{} // closed when the process has exited
	err     error         // the result of cmd.Wait; valid after exited is closed
}

func startProcess(cfg config, role string, child childConfig) (*process, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}

	p := &process{
		role:    role,
		cmd:     exec.Command(program, roleFlag, role),
		log:     &logTail{},
		started: make(chan struct{}),
		exited:  make(chan struct{}),
	}
	p.cmd.Stderr = p.log
	if cfg.verbose {
		p.cmd.Stderr = io.MultiWriter(p.log, cfg.stderr)
	}

	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	p.stdin, err = p.cmd.StdinPipe()
	if err != nil {
		return nil, err
	}

	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", role, err)
	}

	// Write the configuration before returning, so that askToStop cannot close the pipe first. It fits in
	// the pipe's buffer, so the write does not block. The write fails only if the child has already
	// exited, and then p.err is more informative.
	_ = json.NewEncoder(p.stdin).Encode(child)

	go func() {
		// The child closes its standard output when it has started.
		_, _ = io.Copy(io.Discard, stdout)
		close(p.started)

		p.err = p.cmd.Wait()
		close(p.exited)
	}()

	return p, nil
}

func (p *process) hasStarted() bool { return isClosed(p.started) }
func (p *process) hasExited() bool  { return isClosed(p.exited) }

// kill sends SIGKILL to the process and waits for it to exit. It reports false if the process had
// already exited.
func (p *process) kill() bool {
	err := p.cmd.Process.Kill()
	<-p.exited
	return err == nil && p.err != nil
}

// askToStop asks the process to shut down gracefully.
func (p *process) askToStop() { _ = p.stdin.Close() }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// logTail retains the last 4 KiB of a process's standard error, for use in error messages.
type logTail struct {
	mu   sync.Mutex
	text []byte
}

func (t *logTail) Write(text []byte) (int, error) {
	const limit = 4 << 10

	t.mu.Lock()
	defer t.mu.Unlock()

	t.text = append(t.text, text...)
	t.text = t.text[max(0, len(t.text)-limit):]
	return len(text), nil
}

func (t *logTail) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return string(bytes.ToValidUTF8(t.text, nil))
}
