package dialect

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Step is one of the statements of which a named one consists. See [Dialect.Steps].
type Step struct {
	// Text has a ? where an argument stands.
	Text string
	// Args are the places, from 0, that these arguments have among those of the named statement.
	Args []int
	// Returns says that the rows of the named statement are this one's.
	Returns bool
	// Row, unless nil, is what the named statement returns when this step has inserted something. The server returns nothing
	// for it. When it refuses a row that is there already, nothing is returned.
	Row []string
	// Stops says that nothing else is done, and nothing returned, when this step refuses a row that is there already.
	Stops bool
	// Repeats says that the named statement begins anew then: somebody has committed the row since an earlier step looked for it.
	Repeats bool
}

// Stepwise reports whether a named statement may be several, each of which ends in a semicolon at the end of a line. They
// are sent one after the other, because this database has no statement that does as much at once. It holds for [MySQL] and its copies,
// and not for a dialect of your own, whatever its name.
func (d Dialect) Stepwise() bool { return d.stepwise }

var (
	argument    = regexp.MustCompile(`\$([0-9]+)`)
	onDuplicate = regexp.MustCompile(`\s+ON DUPLICATE (STOP|REPEAT)$`)
	returning   = regexp.MustCompile(`\s+RETURNING ('[a-z]*'(?:, '[a-z]*')*)$`)
	reads       = regexp.MustCompile(`^(/\*.*?\*/\s*)*\(?(SELECT|WITH)\b`)
	intoList    = regexp.MustCompile(`\bINTO\s+@`)
)

// Steps takes a statement of [Queries] apart. The rows come from the one SELECT without INTO, or from an INSERT that ends in
// RETURNING and constants. An INSERT that ends in ON DUPLICATE STOP or ON DUPLICATE REPEAT says what to do when a row is there already;
// otherwise that is an error.
func (d Dialect) Steps(query string) ([]Step, error) {
	var steps []Step
	returns := 0
	for _, text := range strings.Split(query, ";\n") {
		text = strings.TrimSpace(text)
		s := Step{}
		for _, m := range argument.FindAllStringSubmatch(text, -1) {
			n, err := strconv.Atoi(m[1])
			if err != nil || n == 0 {
				return nil, fmt.Errorf("the argument %s has no number from 1 on", m[0])
			}
			s.Args = append(s.Args, n-1)
		}
		if m := returning.FindStringSubmatch(text); m != nil {
			text = strings.TrimSuffix(text, m[0])
			for _, constant := range strings.Split(m[1], ", ") {
				s.Row = append(s.Row, strings.Trim(constant, "'"))
			}
		}
		if m := onDuplicate.FindStringSubmatch(text); m != nil {
			text = strings.TrimSuffix(text, m[0])
			s.Stops, s.Repeats = m[1] == "STOP", m[1] == "REPEAT"
		}
		s.Returns = s.Row != nil || reads.MatchString(text) && !intoList.MatchString(text)
		if s.Returns {
			returns++
		}
		s.Text = argument.ReplaceAllLiteralString(text, "?")
		steps = append(steps, s)
	}
	if returns > 1 {
		return nil, fmt.Errorf("%d of its %d steps return rows, and one may: let the others end in INTO @variable", returns, len(steps))
	}
	return steps, nil
}
