//go:build unix

package main

import (
	"syscall"
	"time"
)

// cpuTime returns the time that this process has spent in the program and in the kernel.
func cpuTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // it fails only for invalid arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}
