// Package sqlstep parses the multi-step statements of the MySQL dialect.
//
// MySQL cannot do in one statement what PostgreSQL does with RETURNING and with writes in a WITH clause. A named
// statement of the MySQL dialect can therefore be a sequence of steps, with the same arguments and result as in
// the other dialects. This package only parses the steps. The clauses ON DUPLICATE STOP, ON DUPLICATE REPEAT and
// RETURNING are instructions for the library code that runs them, and are never sent to the server.
package sqlstep

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// Step is one SQL statement within a multi-step named statement. See [Split].
type Step struct {
	// Text is the SQL, with a ? placeholder for each argument.
	Text string
	// Args maps the placeholders in Text to the arguments of the whole multi-step statement:
	// placeholder i takes the argument at index Args[i], counting from 0.
	Args []int
	// Returns is true if the rows of this step are the result of the whole multi-step statement.
	Returns bool
	// Row, if not nil, holds the constants of an INSERT's RETURNING clause, which the library
	// emulates. If this step inserts a row, the multi-step statement returns Row as its result. If
	// the step inserts nothing or hits a duplicate key, the statement returns no rows.
	Row []string
	// Stops is true if a duplicate key in this step skips the remaining steps. The multi-step
	// statement then returns no rows and no error.
	Stops bool
	// Repeats is true if a duplicate key in this step restarts the multi-step statement from its
	// first step. The duplicate means that another transaction committed the row after an earlier
	// step checked for it.
	Repeats bool
}

var (
	placeholder       = regexp.MustCompile(`\$([0-9]+)`)
	onDuplicateClause = regexp.MustCompile(`\s+ON DUPLICATE (STOP|REPEAT)$`)
	returningClause   = regexp.MustCompile(`\s+RETURNING ('[a-z]*'(?:, '[a-z]*')*)$`)
	queryStart        = regexp.MustCompile(`^(/\*.*?\*/\s*)*\(?(SELECT|WITH|SHOW)\b`)
	intoVariable      = regexp.MustCompile(`\bINTO\s+@`)
)

// matchFinalClause returns the submatches of clause, which must start with keyword and end the text, or nil if there
// is no match. It searches only from the last keyword, because the regular expression is slow on a long statement.
func matchFinalClause(text, keyword string, clause *regexp.Regexp) []string {
	at := strings.LastIndex(text, keyword)
	if at < 0 {
		return nil
	}

	// The clause's expression also matches the white space before the keyword.
	before := strings.TrimRightFunc(text[:at], unicode.IsSpace)
	return clause.FindStringSubmatch(text[len(before):])
}

var updateOrDeleteStart = regexp.MustCompile(`(^|;\n)(UPDATE|DELETE)\b`)

// WithoutSafeUpdates exempts each UPDATE and DELETE step from sql_safe_updates on MariaDB. There, the setting rejects
// a join with a JSON_TABLE even if each changed row is found by its key. The exemption is a /*M! */ comment, which
// only MariaDB executes. MySQL ignores it, and accepts such joins anyway.
func WithoutSafeUpdates(query string) string {
	return updateOrDeleteStart.ReplaceAllString(query, "$1/*M! SET STATEMENT sql_safe_updates = 0 FOR */ $2")
}

// Split splits a named statement into its steps.
//
// At most one step may return rows. That step is a SELECT without INTO, a SHOW, or an INSERT that
// ends in RETURNING followed by string constants.
//
// An INSERT may end in ON DUPLICATE STOP or ON DUPLICATE REPEAT to specify how a duplicate key is
// handled; see [Step]. A duplicate key is an error in a step without one of these clauses or
// RETURNING.
func Split(query string) ([]Step, error) {
	var steps []Step
	returns := 0
	for text := range strings.SplitSeq(query, ";\n") {
		step, err := parseStep(strings.TrimSpace(text))
		if err != nil {
			return nil, err
		}

		steps = append(steps, step)
		if step.Returns {
			returns++
		}
	}

	if returns > 1 {
		return nil, fmt.Errorf("%d of its %d steps return rows, but only one may; add INTO @variable to the others", returns, len(steps))
	}

	return steps, nil
}

// parseStep converts one SQL statement to a Step. It replaces the numbered placeholders, and removes
// the clauses that the library implements instead of the server.
func parseStep(text string) (Step, error) {
	var s Step
	for _, m := range placeholder.FindAllStringSubmatch(text, -1) {
		n, err := strconv.Atoi(m[1])
		valid := err == nil && n != 0
		if !valid {
			return Step{}, fmt.Errorf("invalid placeholder %s; placeholders start at $1", m[0])
		}
		s.Args = append(s.Args, n-1)
	}

	// Each clause is recognized only at the end of the text, so a step with both must have RETURNING last.
	if m := matchFinalClause(text, "RETURNING ", returningClause); m != nil {
		text = strings.TrimSuffix(text, m[0])
		for constant := range strings.SplitSeq(m[1], ", ") {
			s.Row = append(s.Row, strings.Trim(constant, "'"))
		}
	}

	if m := matchFinalClause(text, "ON DUPLICATE ", onDuplicateClause); m != nil {
		text = strings.TrimSuffix(text, m[0])
		s.Stops = m[1] == "STOP"
		s.Repeats = m[1] == "REPEAT"
	}

	s.Returns = s.Row != nil || selectsRows(text)
	s.Text = placeholder.ReplaceAllLiteralString(text, "?")

	return s, nil
}

// selectsRows reports whether text is a query that returns its rows instead of storing them in variables.
func selectsRows(text string) bool {
	if !queryStart.MatchString(text) {
		return false
	}

	// The substring test spares most statements the slower regular expression.
	intoVariables := strings.Contains(text, "INTO") && intoVariable.MatchString(text)
	return !intoVariables
}
