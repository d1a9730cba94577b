package main

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// sourcesHeading starts the numbered list that the table's last column refers to.
const sourcesHeading = "### Sources\n\n"

var (
	sourceItem = regexp.MustCompile(`(?m)^(\d+)\. +(.+(?:\n .+)*)`)
	sourcedRow = regexp.MustCompile(`^(.+ \|) (\d+) \|$`)
)

// tableRow is a row of the README's table.
type tableRow struct {
	cells  string // without the last column
	source string // the text of its item in the list of sources
}

// describeSource returns the list item for rows that were measured in the given number of rounds.
func describeSource(f facts, rounds int) string {
	lines := []string{factCommit + ": " + f.value(factCommit), factRounds + ": " + strconv.Itoa(rounds)}
	for _, fact := range f {
		if fact.Name != factCommit && fact.Name != factRounds {
			lines = append(lines, fact.Name+": "+fact.Value)
		}
	}
	return strings.Join(lines, "\n    - ")
}

// checkSameSource returns an error if two runs differ in more than their rounds.
func checkSameSource(a, b facts) error {
	for _, fact := range slices.Concat(a, b) {
		if x, y := a.value(fact.Name), b.value(fact.Name); x != y && fact.Name != factRounds {
			return fmt.Errorf("%s differs (%q and %q)", fact.Name, x, y)
		}
	}
	return nil
}

// parseRows pairs each row of a table with its item in the list of sources.
func parseRows(table, list string) ([]tableRow, error) {
	sources := map[string]string{}
	for _, item := range sourceItem.FindAllStringSubmatch(list, -1) {
		sources[item[1]] = item[2]
	}

	var rows []tableRow
	for text := range strings.SplitSeq(table, "\n") {
		row := sourcedRow.FindStringSubmatch(text)
		if row == nil || sources[row[2]] == "" {
			return nil, fmt.Errorf("row %q does not end with the number of a listed source", text)
		}
		rows = append(rows, tableRow{row[1], sources[row[2]]})
	}

	return rows, nil
}

// formatRows is the inverse of parseRows. It numbers the sources in the order of their first rows.
func formatRows(rows []tableRow) (table, list string) {
	var lines, items []string
	numbers := map[string]int{}
	for _, row := range rows {
		if numbers[row.source] == 0 {
			numbers[row.source] = len(items) + 1
			items = append(items, fmt.Sprintf("%d. %s", numbers[row.source], row.source))
		}
		lines = append(lines, fmt.Sprintf("%s %d |", row.cells, numbers[row.source]))
	}

	return strings.Join(lines, "\n"), strings.Join(items, "\n")
}
