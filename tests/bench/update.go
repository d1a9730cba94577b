package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// tableHeader starts the table of results in the README.
const tableHeader = "| Case | Library | Baseline | Ratio (quartiles) | [Source](#sources) |\n|---|---|---|---|---|\n"

// poolResults reads the JSON files of several runs. The rounds of a case that occurs more than once are pooled.
func poolResults(paths []string, all []benchmark) (savedRun, error) {
	var pooled savedRun
	samples := map[string]map[string][]float64{}
	for i, path := range paths {
		saved, err := readRun(path)
		if err != nil {
			return savedRun{}, err
		}

		if commit := saved.Facts.value(factCommit); commit == "" || commit == unknownCommit {
			return savedRun{}, fmt.Errorf("%s records no commit; run the benchmark again in a Git checkout", path)
		}

		if i == 0 {
			pooled.Facts = saved.Facts
		} else if err := checkSameSource(pooled.Facts, saved.Facts); err != nil {
			return savedRun{}, fmt.Errorf("cannot pool %s and %s: %w; run -table once for each file", paths[0], path, err)
		}

		for _, r := range saved.Results {
			if r.Error == "" {
				samples[r.Case] = appendSamples(samples[r.Case], r.Samples)
			}
		}
	}

	for _, b := range all {
		if samples[b.name] == nil {
			continue
		}

		r := judge(b, samples[b.name], nil)
		if r.Error != "" {
			return savedRun{}, fmt.Errorf("%s: %s", b.name, r.Error)
		}

		pooled.Results = append(pooled.Results, r)
	}

	if !slices.ContainsFunc(pooled.Results, func(r result) bool { return strings.HasPrefix(r.Case, "K") }) {
		pooled.Facts = slices.DeleteFunc(pooled.Facts, func(f fact) bool { return f.Name == factKafka })
	}

	return pooled, nil
}

// updateTable writes a run into a file's table and list of sources.
func updateTable(path string, saved savedRun) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}

	before, table, rest, found := cutBlock(string(text), tableHeader)
	if !found {
		return fmt.Errorf("%s has no table with the header %q", path, tableHeader)
	}

	between, sources, after, found := cutBlock(rest, sourcesHeading)
	if !found {
		return fmt.Errorf("%s has no heading %q below its table", path, strings.TrimSpace(sourcesHeading))
	}

	rows, err := parseRows(table, sources)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}

	table, sources = formatRows(mergeRows(rows, saved))
	return os.WriteFile(path, []byte(before+table+between+sources+after), 0o644)
}

// cutBlock splits text around the lines between header and the next blank line.
func cutBlock(text, header string) (before, block, after string, found bool) {
	before, rest, found := strings.Cut(text, header)
	block, _, _ = strings.Cut(rest, "\n\n")
	block = strings.TrimSuffix(block, "\n")
	return before + header, block, rest[len(block):], found
}

// mergeRows replaces the rows that a run measured, and appends those that are new.
func mergeRows(rows []tableRow, saved savedRun) []tableRow {
	replaced := map[int]bool{} // rows that start with an ellipsis can have the same label
	for _, r := range saved.Results {
		source := describeSource(saved.Facts, r.rounds())
		for _, l := range r.Lines {
			label := fmt.Sprintf("| %s: %s |", l.ID, l.What)
			at := 0
			for at < len(rows) && (replaced[at] || !strings.HasPrefix(rows[at].cells, label)) {
				at++
			}

			cells := fmt.Sprintf("%s %s | %s | %s |", label, l.ours(), l.baseline(), l.ratio())
			rows = slices.Replace(rows, at, min(at+1, len(rows)), tableRow{cells, source})
			replaced[at] = true
		}
	}

	return rows
}

// publishResults updates the table and draws its chart.
func publishResults(o options) error {
	if len(o.from) > 0 {
		pooled, err := poolResults(o.from, cases(true))
		if err != nil {
			return err
		}

		if err := updateTable(o.table, pooled); err != nil || o.chart == "" {
			return err
		}
	}

	results, err := readTable(o.table)
	if err != nil {
		return err
	}

	return drawChart(o.chart, results)
}
