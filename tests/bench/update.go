package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// tableHeader starts the table of results in the README.
const tableHeader = "| Case | Library | Baseline | Ratio (quartiles) |\n"

// poolResults reads the JSON files of several runs. The rounds of a case that occurs more than once are pooled.
func poolResults(paths []string, all []benchmark) ([]result, error) {
	samples := map[string]map[string][]float64{}
	for _, path := range paths {
		results, err := readJSON(path)
		if err != nil {
			return nil, err
		}
		for _, r := range results {
			if r.Error == "" {
				samples[r.Case] = appendSamples(samples[r.Case], r.Samples)
			}
		}
	}
	var pooled []result
	for _, b := range all {
		if samples[b.name] == nil {
			continue
		}
		r := judge(b, samples[b.name], nil)
		if r.Error != "" {
			return nil, fmt.Errorf("%s: %s", b.name, r.Error)
		}
		pooled = append(pooled, r)
	}
	return pooled, nil
}

// updateTable replaces the rows of the given results in a file's table, and appends those that the table lacks.
func updateTable(path string, results []result) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	before, rest, found := strings.Cut(string(text), tableHeader)
	if !found {
		return fmt.Errorf("%s has no table with the header %q", path, tableHeader)
	}
	table, after, more := strings.Cut(rest, "\n\n")
	rows := strings.Split(strings.TrimSuffix(table, "\n"), "\n")
	replaced := map[int]bool{} // rows that start with an ellipsis can have the same label
	for _, r := range results {
		for _, l := range r.Lines {
			label := fmt.Sprintf("| %s: %s |", l.ID, l.What)
			at := 0
			for at < len(rows) && (replaced[at] || !strings.HasPrefix(rows[at], label)) {
				at++
			}
			rows = slices.Replace(rows, at, min(at+1, len(rows)), fmt.Sprintf("%s %s | %s | %s |", label, l.ours(), l.baseline(), l.ratio()))
			replaced[at] = true
		}
	}
	updated := before + tableHeader + strings.Join(rows, "\n") + "\n"
	if more {
		updated += "\n" + after
	}
	return os.WriteFile(path, []byte(updated), 0o644)
}
