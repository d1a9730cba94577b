package main

import (
	"runtime"
	"time"
)

// usage holds the totals of this process at one time.
type usage struct {
	at          time.Time
	cpu         time.Duration
	allocations uint64
}

func readUsage() usage {
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	return usage{time.Now(), cpuTime(), memory.Mallocs}
}
