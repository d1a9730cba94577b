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

// member is one process of the crew. One that is killed, or that ends because a server is away as it
// starts, is started again.
type member struct {
	role                 string
	given                assignment
	log                  string // path of the file that takes what it prints
	toDatabase, toBroker *proxy.Proxy

	target sync.Mutex // held by the fault that has it

	mu      sync.Mutex
	program string // "" is this one
	cmd     *exec.Cmd
	stdin   io.Closer
	killed  bool
	ending  bool
	stopped chan struct{}
	failure error // of a process that ended by itself while it was at work
}

// start keeps the process running until finish.
func (m *member) start() {
	m.mu.Lock()
	m.ending, m.stopped = false, make(chan struct{})
	m.mu.Unlock()
	go func() {
		defer close(m.stopped)
		for m.once() {
			time.Sleep(100 * time.Millisecond) // as service managers do
		}
	}()
}

// once runs the process to its end and reports whether it is to be started again.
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
	m.cmd, m.stdin, m.killed = cmd, stdin, false
	m.mu.Unlock()
	if err != nil {
		return m.failed(err)
	}
	_ = json.NewEncoder(stdin).Encode(m.given) // one that dies early leaves a broken pipe
	atWork, _ := io.ReadAll(stdout)            // nothing where the process ends before it is at work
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

// signal sends a signal to the process, if there is one at the moment.
func (m *member) signal(s syscall.Signal) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cmd != nil {
		m.killed = m.killed || s == syscall.SIGKILL || s == syscall.SIGQUIT
		_ = m.cmd.Process.Signal(s)
	}
}

// finish asks the process to come to its end, waits for that, and returns what has gone wrong since the
// last time. One that does not end is asked where it hangs.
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
