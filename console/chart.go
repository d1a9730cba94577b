package console

import (
	"fmt"
	"strings"
	"time"
)

// This file draws the overview's line charts from the sampler's history.

// The size of a chart, in SVG user units.
const (
	chartWidth  = 120
	chartHeight = 24
)

// polylinePoints returns the points attribute of an SVG polyline, scaled so that the largest value reaches the top.
// points must be ordered from the oldest. The result is "" if there are fewer than two points or all values are 0, and
// the page then shows no chart.
func polylinePoints(points []chartPoint, now time.Time, value func(chartPoint) float64) string {
	top := 0.0
	for _, p := range points {
		top = max(top, value(p))
	}

	if len(points) < 2 || top == 0 {
		return ""
	}

	// The right edge is now, and the left edge is the first point, but at least a minute earlier, so span is never 0.
	// SVG's y axis points down, and the line keeps 1 unit from the top and bottom.
	span := max(now.Sub(points[0].at), time.Minute)
	var out strings.Builder
	for _, p := range points {
		x := chartWidth * (1 - float64(now.Sub(p.at))/float64(span))
		y := chartHeight - 1 - (chartHeight-2)*value(p)/top
		_, _ = fmt.Fprintf(&out, "%.1f,%.1f ", x, y)
	}

	return strings.TrimSpace(out.String())
}

func depthOf(p chartPoint) float64 { return float64(p.depth) }

// oldestOf returns how long the oldest pending message had been due at p. It counts whole seconds, so a queue whose
// messages wait less than a second gets no chart of its age.
func oldestOf(p chartPoint) float64 { return p.oldest.Truncate(time.Second).Seconds() }

// lineCharts holds the two charts of a consumer or of the outbox: the number of pending and running
// messages (Depth), and how long the oldest pending message has been due (Oldest).
type lineCharts struct {
	Depth, Oldest string // SVG polyline points
	MaxDepth      int64
	MaxAge        time.Duration
	Since         time.Time // the time of the first point
}

// lineChartsOf returns the charts by consumer name. The outbox has the empty name.
func lineChartsOf(s sample) map[string]lineCharts {
	all := map[string]lineCharts{}
	for name, points := range s.history {
		if len(points) == 0 {
			continue
		}

		lines := lineCharts{
			Depth:  polylinePoints(points, s.countsReadAt, depthOf),
			Oldest: polylinePoints(points, s.countsReadAt, oldestOf),
			Since:  points[0].at,
		}
		for _, p := range points {
			lines.MaxDepth = max(lines.MaxDepth, p.depth)
			lines.MaxAge = max(lines.MaxAge, p.oldest)
		}
		all[name] = lines
	}

	return all
}
