package console

import (
	"fmt"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/storage/activity"
)

// This file draws the overview's bar charts of processed, failed and dead messages. It writes SVG path data, in
// which M moves to a point, h and v draw horizontal and vertical lines, l draws a diagonal, and z closes a shape.
// Upper-case commands take absolute coordinates, and the y axis points down.

// The layout of an activity chart, in SVG user units. now.html repeats the size and the axis.
const (
	barsWidth    = 300
	barsAxis     = 16 // the position of the horizontal axis
	barsLength   = 14 // the length of the longest bar
	barsCrossTop = 32 // the top of the crosses for dead messages
	maxBars      = 24 // more would be too narrow to read
)

// barChart holds the SVG paths of an activity chart. Position and shape distinguish the kinds: processed
// messages are bars above the axis, failures are bars below it, and dead messages are crosses.
type barChart struct {
	Processed, Failed, Dead string
	Peak                    int64 // the largest number of processed or failed messages in one period
}

// barChartOf draws the counts of consecutive periods from left to right.
func barChartOf(periods []activity.Counts) (b barChart) {
	for _, counts := range periods {
		b.Peak = max(b.Peak, counts[activity.Processed], counts[activity.Failed])
	}

	// Peak describes a single period, but a bar can sum several. The scale therefore needs a separate maximum.
	periods = barCounts(periods)
	var longest int64
	for _, counts := range periods {
		longest = max(longest, counts[activity.Processed], counts[activity.Failed])
	}

	// A bar is at least 2 units long, so that a single failure stays visible. length is called only for a positive
	// count, so longest is not 0.
	length := func(n int64) int64 { return max(2, n*barsLength/longest) }

	// Each bar is a closed rectangle that starts beside the axis, and is 2 units narrower than its step.
	var processed, failed, dead strings.Builder
	for i, counts := range periods {
		// step is rounded down, so the bars are aligned at the right edge, which has the latest period.
		step := barsWidth / len(periods)
		x := barsWidth - (len(periods)-i)*step
		if n := counts[activity.Processed]; n > 0 {
			_, _ = fmt.Fprintf(&processed, "M%d %dv-%dh%dV%dz", x, barsAxis-1, length(n), step-2, barsAxis-1)
		}

		if n := counts[activity.Failed]; n > 0 {
			_, _ = fmt.Fprintf(&failed, "M%d %dv%dh%dV%dz", x, barsAxis+1, length(n), step-2, barsAxis+1)
		}

		// The cross is two diagonals in a square of 6 units. It is centered on the bar, whose width is step-2.
		if counts[activity.Dead] > 0 {
			_, _ = fmt.Fprintf(&dead, "M%d %dl6 6m0-6l-6 6", x+(step-8)/2, barsCrossTop)
		}
	}

	b.Processed = processed.String()
	b.Failed = failed.String()
	b.Dead = dead.String()

	return b
}

// barCounts sums adjacent periods, so that at most maxBars remain.
func barCounts(periods []activity.Counts) (sums []activity.Counts) {
	periodsPerBar := max(1, (len(periods)+maxBars-1)/maxBars)
	for group := range slices.Chunk(periods, periodsPerBar) {
		var sum activity.Counts
		for _, counts := range group {
			sum = sum.Plus(counts)
		}
		sums = append(sums, sum)
	}
	return sums
}
