package main

import (
	"os"
	"os/exec"
	"runtime"
	"syscall"
)

// isolate sets the command's process group and returns a function that signals it. In a terminal, the command shares
// our group, so that it can read input. Elsewhere it gets a new group, which is signaled as a whole because "go test"
// and "go run" do not forward signals. If this process is killed, the kernel terminates the command.
func isolate(cmd *exec.Cmd, shared bool) (pass func(os.Signal)) {
	runtime.LockOSThread() // Pdeathsig fires when the starting thread exits, so keep the thread alive
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: !shared, Pdeathsig: syscall.SIGTERM}

	if shared {
		return func(s os.Signal) { _ = cmd.Process.Signal(s) }
	}

	return func(s os.Signal) {
		if number, ok := s.(syscall.Signal); ok {
			_ = syscall.Kill(-cmd.Process.Pid, number)
		}
	}
}

func signalNumber(state *os.ProcessState) (int, bool) {
	status, ok := state.Sys().(syscall.WaitStatus)
	if !ok || !status.Signaled() {
		return 0, false
	}
	return int(status.Signal()), true
}
