package main

import (
	"math"
	"time"
)

// histogram counts durations from a microsecond to two hours, in buckets that are 1% wide.
type histogram [2300]uint32

const bucketGrowth = 1.01

func (h *histogram) add(d time.Duration) {
	bucket := math.Log(float64(max(d.Microseconds(), 1))) / math.Log(bucketGrowth)
	h[min(int(bucket), len(h)-1)]++
}

func (h *histogram) merge(other *histogram) {
	for i, n := range other {
		h[i] += n
	}
}

// quantile returns milliseconds, or zero if the histogram is empty.
func (h *histogram) quantile(q float64) float64 {
	var total, seen float64
	for _, n := range h {
		total += float64(n)
	}

	for i, n := range h {
		seen += float64(n)
		if n > 0 && seen >= q*total {
			return math.Pow(bucketGrowth, float64(i)+0.5) / 1000
		}
	}

	return 0
}
