package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

// periodFigure is a column of the report.
type periodFigure struct {
	name     string
	decimals int
	of       func(period) float64
	recovery target // for the ratio of the end to the phase before the snapshot
}

func (f periodFigure) format(p period) string {
	if p.Messages == 0 && f.of(p) == 0 { // a stall must not look like a latency of 0
		return "–"
	}
	return fmt.Sprintf("%.*f", f.decimals, f.of(p))
}

var (
	recoveryGoal = atMost(1.25)

	p99Figure     = periodFigure{"p99, ms", 2, func(p period) float64 { return p.P99 }, target{}}
	backlogFigure = periodFigure{"backlog", 1, func(p period) float64 { return p.Backlog }, recoveryGoal}
	sizeFigure    = periodFigure{"tables, MB", 1, func(p period) float64 { return p.TableBytes / 1e6 }, target{}}
	cpuFigure     = periodFigure{"database CPU, µs/msg", 0, func(p period) float64 { return p.perMessage(p.DatabaseCPU) }, recoveryGoal}

	periodFigures = []periodFigure{
		{"messages", 0, func(p period) float64 { return float64(p.Messages) }, target{}},
		{"p50, ms", 2, func(p period) float64 { return p.P50 }, target{}},
		p99Figure,
		backlogFigure,
		{"purge lag, s", 1, func(p period) float64 { return p.PurgeLag }, target{}},
		{"live rows", 0, func(p period) float64 { return p.LiveRows }, recoveryGoal},
		sizeFigure,
		cpuFigure,
		{"client CPU, µs/msg", 0, func(p period) float64 { return p.perMessage(p.ClientCPU) }, target{}},
		{"heap, MB", 2, func(p period) float64 { return p.Heap / 1e6 }, recoveryGoal},
		{"autovacuums", 0, func(p period) float64 { return float64(p.Autovacuums) }, target{}},
	}
)

// presentSustained writes the report, and draws the chart if it has a path.
func presentSustained(out io.Writer, chart string, results []sustainedResult) error {
	var shown facts
	var passed []sustainedResult
	for _, r := range results {
		if !slices.Equal(shown, r.Facts) {
			shown = r.Facts
			_, _ = fmt.Fprintln(out)
			for _, f := range shown {
				_, _ = fmt.Fprintf(out, "- %s: %s\n", f.Name, f.Value)
			}
		}

		writeSideHeader(out, r)
		for _, p := range r.Intervals {
			writeInterval(out, p)
		}

		if r.Error != "" {
			_, _ = fmt.Fprintf(out, "\n**failed**: %s\n", r.Error)
			continue
		}

		writePhases(out, r)
		passed = append(passed, r)
	}

	if ours, river := indexOfSide(passed, "durable"), indexOfSide(passed, "river"); ours >= 0 && river >= 0 {
		writeBesideRiver(out, passed[ours], passed[river])
	}

	if chart == "" {
		return nil
	}

	return drawSustained(chart, passed)
}

func writeCells(out io.Writer, cells ...string) {
	_, _ = fmt.Fprintf(out, "| %s |\n", strings.Join(cells, " | "))
}

func writeColumns(out io.Writer, names ...string) {
	_, _ = fmt.Fprintln(out)
	writeCells(out, names...)
	_, _ = fmt.Fprintln(out, strings.Repeat("|---", len(names))+"|")
}

func writeSideHeader(out io.Writer, r sustainedResult) {
	_, _ = fmt.Fprintf(out, "\n## %s\n\n%d msg/s for %s, retention %s, snapshot from %s to %s.\n",
		r.Title, r.Rate, r.Duration, r.retention(), r.eighths(snapshotFrom), r.eighths(snapshotTo))

	if r.Maximum > 0 {
		_, _ = fmt.Fprintf(out, "The measured maximum is %.0f msg/s.\n", r.Maximum)
	}
	if r.Side == "river" && r.purgeInterval() != riverCleanerInterval {
		_, _ = fmt.Fprintf(out, "River purges every %s, and the other sides every %s.\n", riverCleanerInterval, r.purgeInterval())
	}

	names := []string{"  until"}
	for _, f := range periodFigures {
		names = append(names, f.name)
	}

	writeColumns(out, names...)
}

func writeInterval(out io.Writer, p period) {
	cells := []string{fmt.Sprintf("%7s", p.End)}
	for _, f := range periodFigures {
		cells = append(cells, fmt.Sprintf("%*s", len([]rune(f.name)), f.format(p)))
	}
	writeCells(out, cells...)
}

func writePhases(out io.Writer, r sustainedResult) {
	writeColumns(out, "figure", "before", "during", "end", "end / before", "goal")
	for _, f := range periodFigures {
		ratio, verdict := judgeRatio(f.of(r.End), f.of(r.Before), f.recovery)
		writeCells(out, f.name, f.format(r.Before), f.format(r.During), f.format(r.End), ratio, verdict)
	}

	_, _ = fmt.Fprintf(out, "\nOf %d messages, none was lost or doubled.\n", r.Sent)
	if r.Unsent > 0 {
		_, _ = fmt.Fprintf(out, "The senders ended %d messages behind. The backlog includes those messages, but the latency does not.\n", r.Unsent)
	}
}

func writeBesideRiver(out io.Writer, ours, river sustainedResult) {
	const fewest = 5000 // messages for a meaningful p99
	_, _ = fmt.Fprintln(out, "\n## Durable inbox / River")

	if ours.Rate != river.Rate || ours.Duration != river.Duration {
		_, _ = fmt.Fprintln(out, "\nNot compared, because the runs differ in rate or duration.")
		return
	}

	writeColumns(out, "figure", "phase", "durable inbox", "River", "ratio", "goal")

	compare := func(f periodFigure, goal target) {
		row := func(phase string, a, b period) {
			ratio, verdict := judgeRatio(f.of(a), f.of(b), goal)
			if min(a.Messages, b.Messages) < fewest {
				verdict = "too few messages"
			} else if max(ours.Unsent, river.Unsent) > ours.Rate {
				verdict = "a side did not reach the rate"
			}
			writeCells(out, f.name, phase, f.format(a), f.format(b), ratio, verdict)
		}

		row("before", ours.Before, river.Before)
		row("during", ours.During, river.During)
		row("end", ours.End, river.End)
		row("overall", ours.Overall, river.Overall)
	}

	compare(p99Figure, atMost(1))
	compare(cpuFigure, atMost(0.8))
}

func judgeRatio(value, base float64, goal target) (ratio, verdict string) {
	ratio = "–"
	verdict = "not measured"
	if value > 0 && base > 0 {
		ratio = digits(value / base)
		verdict = "**missed**"
		if goal.met(value / base) {
			verdict = "met"
		}
	}

	if goal == (target{}) {
		return ratio, ""
	}

	return ratio, fmt.Sprintf("%s %g: %s", goal.op, goal.bound, verdict)
}
