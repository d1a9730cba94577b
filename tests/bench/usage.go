package main

import (
	"runtime"
	"syscall"
	"time"
)

// usage holds the totals of this process at one time.
type usage struct {
	at          time.Time
	cpu         time.Duration // in the program and in the kernel
	allocations uint64
}

func readUsage() usage {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // it fails only for invalid arguments
	return usage{time.Now(), time.Duration(used.Utime.Nano() + used.Stime.Nano()), memory.Mallocs}
}
