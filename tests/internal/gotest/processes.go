package main

import (
	"bytes"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"
)

// sampleInterval bounds the error of a run time: the time after a test binary's last sample is not counted for its package.
const sampleInterval = 200 * time.Millisecond

// watchTests samples the test binaries of a go command until stop is called. stop returns their CPU time by working directory,
// or nothing on a system without /proc. A wrapper in "go test -exec" would be exact, but disables the cache of results.
func watchTests(goPID int) (stop func() map[string]time.Duration) {
	done := make(chan struct{})
	result := make(chan map[string]time.Duration)
	go func() {
		runs := map[string]time.Duration{}
		ticker := time.NewTicker(sampleInterval)
		defer ticker.Stop()

		for {
			select {
			case <-done:
				result <- runs
				return
			case <-ticker.C:
			}

			tree := readProcesses(os.DirFS("/proc"))
			for _, child := range tree[goPID] {
				if dir := testDirectory(child.pid); dir != "" {
					runs[dir] = max(runs[dir], tree.cpu(child))
				}
			}
		}
	}()

	return func() map[string]time.Duration {
		close(done)
		return <-result
	}
}

// testDirectory returns the directory in which a test binary was started, or "" for another program.
func testDirectory(pid int) string {
	proc := "/proc/" + strconv.Itoa(pid)
	if program, _ := os.Readlink(proc + "/exe"); !strings.HasSuffix(program, ".test") {
		return ""
	}

	environment, _ := os.ReadFile(proc + "/environ")
	for variable := range strings.SplitSeq(string(environment), "\x00") {
		if dir, found := strings.CutPrefix(variable, "PWD="); found {
			return dir
		}
	}

	return ""
}

type process struct {
	pid int
	cpu time.Duration // includes the children that it has waited for
}

// processTree lists the running processes by the ID of their parent.
type processTree map[int][]process

// cpu returns the CPU time of p and of all its descendants.
func (t processTree) cpu(p process) time.Duration {
	total := p.cpu
	for _, child := range t[p.pid] {
		total += t.cpu(child)
	}
	return total
}

// readProcesses parses the files that proc_pid_stat(5) describes.
func readProcesses(proc fs.FS) processTree {
	const parentField, firstTime, lastTime, tick = 1, 11, 14, 10 * time.Millisecond // fields count from the state
	tree := processTree{}
	entries, _ := fs.ReadDir(proc, ".")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}

		stat, _ := fs.ReadFile(proc, entry.Name()+"/stat") // empty if the process has ended
		fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
		if len(fields) <= lastTime {
			continue
		}

		p := process{pid: pid}
		for _, field := range fields[firstTime : lastTime+1] {
			ticks, _ := strconv.Atoi(field)
			p.cpu += time.Duration(ticks) * tick
		}

		parent, _ := strconv.Atoi(fields[parentField])
		tree[parent] = append(tree[parent], p)
	}

	return tree
}
