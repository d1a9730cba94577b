//go:build release

package brokers

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// crew manages the consumer processes, which run this test binary. It periodically kills a process in the middle of a
// handler and starts a replacement.
type crew struct {
	run       run
	afterKill func() error // runs before the next process starts
	members   sync.WaitGroup
	broken    chan error // the errors of processes that ended without being killed

	mu       sync.Mutex
	running  map[*process]bool
	stopping bool
	handled  int // handler calls reported so far
	every    int // handler calls between kills
	kills    int
	most     int    // maximum number of kills
	said     string // stderr of the processes that were killed while stopping
}

// process is a consumer process. It exits when its standard input is closed.
type process struct {
	cmd    *exec.Cmd
	stdin  io.Closer
	stderr strings.Builder
	killed bool
}

func startCrew(t *testing.T, r run, processes, every, most int, afterKill func() error) *crew {
	c := &crew{run: r, afterKill: afterKill, broken: make(chan error, processes), running: map[*process]bool{}, every: every, most: most}
	for range processes {
		c.members.Go(func() {
			for again := true; again; {
				var err error
				if again, err = c.work(); again {
					err = c.afterKill()
				}
				if err != nil {
					c.broken <- err
					return
				}
			}
		})
	}

	t.Cleanup(func() { c.end((*process).kill) })
	return c
}

// work runs a process until it exits, and reports whether to start a replacement.
func (c *crew) work() (again bool, err error) {
	p := &process{cmd: exec.Command(os.Args[0])}
	given, err := json.Marshal(c.run)
	if err != nil {
		return false, err
	}

	p.cmd.Env = append(os.Environ(), runVariable+"="+string(given))
	p.cmd.Stderr = &p.stderr

	stdin, err := p.cmd.StdinPipe()
	if err != nil {
		return false, err
	}

	p.stdin = stdin
	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return false, err
	}

	c.mu.Lock()
	if c.stopping {
		c.mu.Unlock()
		return false, nil
	}

	err = p.cmd.Start()
	c.running[p] = true
	c.mu.Unlock()

	if err != nil {
		return false, err
	}

	for signs := bufio.NewScanner(stdout); signs.Scan(); {
		c.sign(p)
	}

	err = p.cmd.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()

	delete(c.running, p)
	said := p.stderr.String()
	switch {
	case strings.Contains(said, "DATA RACE"):
		return false, fmt.Errorf("a process said:\n%s", said)
	case p.killed:
		if c.stopping {
			c.said += said
		}
		return !c.stopping, nil
	case err != nil || !c.stopping:
		return false, fmt.Errorf("a process ended by itself (%s) and said:\n%s", p.cmd.ProcessState, said)
	}

	return false, nil
}

// sign records that a handler in p has written but not yet committed, and kills p if a kill is due.
func (c *crew) sign(p *process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.handled++
	if c.kills < c.most && c.handled >= (c.kills+1)*c.every && !p.killed {
		c.kills++
		p.kill()
	}
}

func (p *process) kill() {
	p.killed = true
	_ = p.cmd.Process.Kill()
}

// stop shuts the processes down gracefully and checks that each exits without an error.
func (c *crew) stop(t *testing.T) {
	t.Helper()
	c.end(func(p *process) { _ = p.stdin.Close() })
	select {
	case err := <-c.broken:
		require.NoError(t, err)
	default:
	}
}

func (c *crew) end(how func(*process)) {
	c.mu.Lock()
	c.stopping = true
	for p := range c.running {
		how(p)
	}
	c.mu.Unlock()
	c.members.Wait()
}
