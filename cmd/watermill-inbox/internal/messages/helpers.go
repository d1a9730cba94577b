package messages

import (
	"strconv"
	"strings"
)

// unknownTotal is the total for cli.Progress.Report if the number of rows is not known.
const unknownTotal = 0

// mapSlice returns the result of f for each row.
func mapSlice[Row, Result any](rows []Row, f func(Row) Result) []Result {
	results := make([]Result, len(rows))
	for i, row := range rows {
		results[i] = f(row)
	}
	return results
}

// pluralize returns n followed by the plural noun, or by its singular if n is 1.
func pluralize(n int, noun string) string {
	if n == 1 {
		noun = strings.TrimSuffix(noun, "s")
	}
	return strconv.Itoa(n) + " " + noun
}
