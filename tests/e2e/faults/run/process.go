package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"time"

	"github.com/watermill-inbox/watermill-inbox/tests/e2e/internal/proxy"
)

// member is a supervised child process. It is restarted if it is killed, or if it exits because a server is
// unavailable at startup.
type member struct {
	role                 string
	given                assignment
	log                  string // path of the process's log file
	toDatabase, toBroker *proxy.Proxy

	target sync.Mutex // held while a fault targets this process

	mu      sync.Mutex
	program string // path of the executable; empty means the current one
	cmd     *exec.Cmd
	stdin   io.Closer
	killed  bool
	ending  bool
	stopped chan struct{}
	failure error // set if the process exits unexpectedly after startup
}

// start keeps the process running until finish.
func (m *member) start() {
	m.mu.Lock()
	m.ending = false
	m.stopped = make(chan struct{})
	m.mu.Unlock()

	go func() {
		defer close(m.stopped)
		for m.once() {
			time.Sleep(100 * time.Millisecond) // restart delay, as in a service manager
		}
	}()
}

// once runs the process until it exits, and reports whether to restart it.
func (m *member) once() bool {
	log, err := os.OpenFile(m.log, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return m.failed(err)
	}
	defer func() { _ = log.Close() }()

	m.mu.Lock()
	cmd := exec.Command(cmp.Or(m.program, os.Args[0]))
	m.mu.Unlock()

	cmd.Env = append(os.Environ(), roleVariable+"="+m.role)
	cmd.Stderr = log

	stdout, err := cmd.StdoutPipe()
	if err != nil {
		return m.failed(err)
	}

	stdin, err := cmd.StdinPipe()
	if err != nil {
		return m.failed(err)
	}

	m.mu.Lock()
	if m.ending {
		m.mu.Unlock()
		return false
	}

	err = cmd.Start()
	m.cmd = cmd
	m.stdin = stdin
	m.killed = false
	m.mu.Unlock()

	if err != nil {
		return m.failed(err)
	}

	_ = json.NewEncoder(stdin).Encode(m.given) // fails with a broken pipe if the process dies early
	atWork, _ := io.ReadAll(stdout)            // empty if the process exits before it is ready
	err = cmd.Wait()

	m.mu.Lock()
	defer m.mu.Unlock()

	m.cmd = nil
	if len(atWork) > 0 && !m.killed && (err != nil || !m.ending) && m.failure == nil {
		m.failure = fmt.Errorf("%s, which was at work: %s; see %s", m.given.Name, cmd.ProcessState, m.log)
	}

	return !m.ending
}

func (m *member) failed(err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failure = err
	return false
}

// pid returns the ID of the running process, or 0.
func (m *member) pid() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cmd == nil || m.cmd.Process == nil || m.killed {
		return 0
	}
	return m.cmd.Process.Pid
}

// signal sends s to the process if it is running.
func (m *member) signal(s syscall.Signal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cmd != nil {
		m.killed = m.killed || s == syscall.SIGKILL || s == syscall.SIGQUIT
		_ = m.cmd.Process.Signal(s)
	}
}

// finish stops the process gracefully and returns any failure since the previous call. A process that hangs receives
// SIGQUIT, which dumps its goroutine stacks.
func (m *member) finish(ctx context.Context) error {
	m.mu.Lock()
	m.ending = true

	if m.cmd != nil {
		_ = m.stdin.Close()
	}
	m.mu.Unlock()

	var hangs error
	select {
	case <-m.stopped:
	case <-time.After(patience):
		hangs = fmt.Errorf("%s did not end within %s of being asked to; see %s", m.given.Name, patience, m.log)
		m.signal(syscall.SIGQUIT)
	case <-ctx.Done():
		m.signal(syscall.SIGKILL)
	}

	<-m.stopped
	m.mu.Lock()
	defer m.mu.Unlock()

	err := errors.Join(m.failure, hangs)
	m.failure = nil
	return err
}
