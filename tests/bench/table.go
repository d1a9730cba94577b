package main

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
)

// writeReport prints the facts of the run, the result table and the notes below it.
func writeReport(out io.Writer, f facts, results []result, o options) {
	p := func(format string, args ...any) { _, _ = fmt.Fprintf(out, format+"\n", args...) }
	p("# Benchmark\n")

	for _, fact := range f {
		p("- %s: %s", fact.Name, fact.Value)
	}

	if o.short {
		p("\nShort mode: one tiny round to see that everything works. The figures mean nothing.")
	}

	p("\n| case | ours | baseline | ratio (quartiles) | target | verdict |")
	p("|---|---|---|---|---|---|")

	met := 0
	missed := 0
	for _, r := range results {
		if r.Error != "" {
			p("| %s | | | | | **failed**: %s |", r.Case, strings.Join(strings.Fields(r.Error), " "))
		}

		for _, l := range r.Lines {
			verdict := "stated"
			if l.Met != nil && *l.Met {
				verdict = "met"
				met++
			} else if l.Met != nil {
				verdict = "**missed**"
				missed++
			}

			if o.short {
				verdict = "ran"
			}

			p("| %s: %s | %s | %s | %s | %s | %s |", l.ID, l.What, l.ours(), l.baseline(), l.ratio(), l.bound(), verdict)
		}

		for _, row := range r.Omitted {
			p("| %s | | | | | **omitted**: a PostgreSQL backend was not visible in /proc |", row)
		}
	}

	if !o.short {
		p("\n%d targets met, %d missed.", met, missed)
	}

	p("\nCounted, not timed, by tests: round trips a message (H6) by TestH6_RoundTrips in tests/e2e/inbox, allocations a message (A1) by")
	p("TestAllocationsPerMessage in tests/e2e/allocations.")
}

func (l lineResult) ours() string { return number(l.Ours) + " " + l.Unit }

func (l lineResult) baseline() string {
	if l.Baseline == 0 {
		return "–"
	}
	return number(l.Baseline) + " " + l.Unit
}

func (l lineResult) ratio() string {
	if l.Baseline == 0 {
		return fmt.Sprintf("– (%s–%s %s)", number(l.Value.Low), number(l.Value.High), l.Unit)
	}
	return l.Value.String()
}

func (l lineResult) bound() string {
	switch {
	case l.Target == "":
		return "–"
	case l.Baseline == 0:
		return l.Target + " " + l.Unit
	}
	return l.Target
}

// digits formats a ratio with two decimal places, or with one if it is at least 10.
func digits(v float64) string {
	if v >= 10 {
		return strconv.FormatFloat(v, 'f', 1, 64)
	}
	return strconv.FormatFloat(v, 'f', 2, 64)
}

// number formats a figure with thousands separators.
func number(v float64) string {
	if v < 100 {
		return digits(v)
	}
	text := strconv.FormatFloat(v, 'f', 0, 64)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// ratioRow is a row of the table that compares throughputs.
var ratioRow = regexp.MustCompile(`(?m)^\| (\w+): (.+?) \| ([\d,.]+) msg/s \| ([\d,.]+) msg/s \| \*\*([\d.]+)\*\* \(([\d.]+)–([\d.]+)\)`)

// readTable parses the throughput rows of a result table, for the chart.
func readTable(path string) ([]result, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}

	var r result
	for _, row := range ratioRow.FindAllStringSubmatch(string(text), -1) {
		var figures [5]float64
		for i, cell := range row[3:] {
			if figures[i], err = strconv.ParseFloat(strings.ReplaceAll(cell, ",", ""), 64); err != nil {
				return nil, fmt.Errorf("%s: row %q: %w", path, row[2], err)
			}
		}

		r.Lines = append(r.Lines, lineResult{
			ID: row[1], What: row[2], Unit: "msg/s", Ours: figures[0], Baseline: figures[1], Value: quartiles{figures[3], figures[2], figures[4]},
		})
	}

	return []result{r}, nil
}
