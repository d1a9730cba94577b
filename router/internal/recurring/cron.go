package recurring

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Cron is a cron expression in a time zone. It is safe for concurrent use.
type Cron struct {
	fields         []string // the six fields by position, as normalizeField returns them
	expandedFields []string // the same fields, with each range and step replaced by a list of its values
	location       *time.Location
	matchingValues [weekday + 1]uint64 // by position, bit n is set if n matches; 0 for day and weekday
}

// The positions of the fields.
const (
	second = iota
	minute
	hour
	day
	month
	weekday
)

// fieldSpecs describes the valid values of each field, by position. Both 0 and 7 are Sunday. "L" is the last day of the
// month, "5L" its last Friday, and "5#2" its second Friday.
var fieldSpecs = [...]struct {
	name     string
	min, max int
	names    []string       // of the values, from min
	special  *regexp.Regexp // the forms that only this field has
}{
	second:  {name: "second", max: 59},
	minute:  {name: "minute", max: 59},
	hour:    {name: "hour", max: 23},
	day:     {name: "day of month", min: 1, max: 31, special: regexp.MustCompile(`^L$`)},
	month:   {name: "month", min: 1, max: 12, names: monthNames},
	weekday: {name: "day of week", max: 7, names: weekdayNames, special: regexp.MustCompile(`^[0-7](L|#[1-5])$`)},
}

var (
	monthNames   = strings.Fields("JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC")
	weekdayNames = strings.Fields("SUN MON TUE WED THU FRI SAT")
	fullName     = regexp.MustCompile(`\b(?:(?:SUN|MON|TUES|WEDNES|THURS|FRI|SATUR)DAY|` +
		`JANUARY|FEBRUARY|MARCH|APRIL|JUNE|JULY|AUGUST|SEPTEMBER|OCTOBER|NOVEMBER|DECEMBER)\b`)

	termForm    = regexp.MustCompile(`^(?:\*|(\d+)(?:-(\d+))?)(?:/(\d+))?$`)
	untilSunday = regexp.MustCompile(`\b([1-6])-0\b`)
	yearNumber  = regexp.MustCompile(`\d{4}`)
)

// macros has the six fields of each macro.
var macros = map[string]string{
	"@yearly":   "0 0 0 1 1 *",
	"@annually": "0 0 0 1 1 *",
	"@monthly":  "0 0 0 1 * *",
	"@weekly":   "0 0 0 * * 0",
	"@daily":    "0 0 0 * * *",
	"@midnight": "0 0 0 * * *",
	"@hourly":   "0 0 * * * *",
}

// ParseCron parses an expression of 5 fields, of 6 fields with leading seconds, or a macro. A nil
// location means UTC. The text of an error is meant to follow the expression.
func ParseCron(expression string, location *time.Location) (*Cron, error) {
	if location == nil {
		location = time.UTC
	}

	words, err := splitExpression(expression)
	if err != nil {
		return nil, err
	}

	c := &Cron{location: location}
	for i, word := range words {
		text := normalizeField(i, word)
		if i == weekday && yearNumber.MatchString(text) {
			return nil, errors.New("must not contain a year; use 5 fields, or 6 with leading seconds")
		}
		c.fields = append(c.fields, text)

		var values []string
		for term := range strings.SplitSeq(text, ",") {
			termValues, valid := expandTerm(i, term)
			if !valid {
				return nil, fieldError(i, word)
			}
			values = append(values, termValues...)
		}
		c.expandedFields = append(c.expandedFields, strings.Join(values, ","))
	}

	c.setMatchingValues()

	if c.Next(time.Now()).IsZero() {
		return nil, errors.New("never fires; choose a date and time that exist")
	}

	return c, nil
}

// splitExpression returns the six fields of an expression or a macro.
func splitExpression(expression string) ([]string, error) {
	words := strings.Fields(expression)
	text := strings.ToLower(strings.Join(words, " "))

	switch {
	case macros[text] != "":
		return strings.Fields(macros[text]), nil
	case strings.HasPrefix(text, "@"):
		return nil, fmt.Errorf(`is not a known macro; use one of %s, or an expression such as "*/5 * * * *"`,
			strings.Join(slices.Sorted(maps.Keys(macros)), ", "))
	case strings.HasPrefix(text, "tz="), strings.HasPrefix(text, "cron_tz="):
		return nil, errors.New("must not contain a time zone; set Location instead")
	case len(words) == 5: // fires at second 0
		return append([]string{"0"}, words...), nil
	case len(words) != 6:
		return nil, fmt.Errorf(`has %d fields, but needs 5, or 6 with leading seconds; use an expression such as "30 2 * * *"`,
			len(words))
	case mayBeEventBridge(words):
		return nil, errors.New(`has "?" outside the day fields, because a 6-field expression starts with seconds; ` +
			`use "*", or convert an EventBridge expression by removing the year and writing weekdays as names`)
	}

	return words, nil
}

// normalizeField returns a field's text in upper case, with numbers for the field's names and "*" for "?". The result
// is stored in a [definition], so its form must not change.
func normalizeField(field int, text string) string {
	if text == "?" {
		return "*"
	}

	text = strings.ToUpper(text)
	text = fullName.ReplaceAllStringFunc(text, func(name string) string { return name[:3] })

	f := fieldSpecs[field]
	for i, name := range f.names {
		text = strings.ReplaceAll(text, name, strconv.Itoa(f.min+i))
	}

	// SUN has become 0, but a range such as FRI-SUN must ascend.
	if field == weekday {
		text = untilSunday.ReplaceAllString(text, "$1-7")
	}

	return text
}

// setMatchingValues sets c.matchingValues, so that the search for a tick can test a bit instead of reading a list.
func (c *Cron) setMatchingValues() {
	for _, field := range []int{second, minute, hour, month} {
		for value := fieldSpecs[field].min; value <= fieldSpecs[field].max; value++ {
			if c.hasAnyTerm(field, strconv.Itoa(value)) {
				c.matchingValues[field] |= 1 << value
			}
		}
	}
}

// fieldError reports that text is invalid in a field of a cron expression. field is an index into fieldSpecs. The
// error's text has no subject; it starts with "has".
func fieldError(field int, text string) error {
	f := fieldSpecs[field]
	return fmt.Errorf("has the invalid %s %q; use *, values from %d to %d, ascending ranges, lists and steps within that range",
		f.name, text, f.min, f.max)
}

// expandTerm returns the values that term, one element of a comma-separated list, selects in the field. It returns "*"
// and special forms such as "5L" unchanged. valid reports whether the field allows the term.
func expandTerm(field int, term string) (values []string, valid bool) {
	if term == "*" {
		return []string{term}, true
	}

	f := fieldSpecs[field]
	parts := termForm.FindStringSubmatch(term)
	if parts == nil {
		return []string{term}, f.special != nil && f.special.MatchString(term)
	}

	number := func(text string, missing int) int {
		if text == "" {
			return missing
		}
		n, _ := strconv.Atoi(text) // an overflow returns the largest int
		return n
	}

	// The groups of termForm are those of "from-to/step", and each can be missing.
	from := number(parts[1], f.min)
	to := number(parts[2], f.max)
	step := number(parts[3], 1)
	hasEnd := parts[2] != ""
	hasStep := parts[3] != ""

	validRange := f.min <= from && from <= to && to <= f.max
	validStep := 1 <= step && step <= f.max-f.min+1
	if !validRange || !validStep {
		return nil, false
	}

	switch {
	case !hasEnd && !hasStep: // a single value
		to = from
	case !hasEnd && field == weekday:
		// A step without an end runs through the week from Sunday to Saturday. "MON/2" therefore does not reach 7, the
		// second number for Sunday, and "7/2" starts at 0.
		from %= 7
		to = int(time.Saturday)
	}

	for value := from; value <= to; value += step {
		values = append(values, strconv.Itoa(value))
	}

	return values, true
}

// hasAnyTerm reports whether the expanded field has "*" or one of terms.
func (c *Cron) hasAnyTerm(field int, terms ...string) bool {
	for term := range strings.SplitSeq(c.expandedFields[field], ",") {
		if term == "*" || slices.Contains(terms, term) {
			return true
		}
	}
	return false
}

// dayTerms returns the terms that select the date of t in the day of the month.
func dayTerms(t time.Time) []string {
	terms := []string{strconv.Itoa(t.Day())}
	if isLastDay := t.AddDate(0, 0, 1).Month() != t.Month(); isLastDay {
		terms = append(terms, "L")
	}
	return terms
}

// weekdayTerms returns the terms that select the date of t in the day of the week.
func weekdayTerms(t time.Time) (terms []string) {
	numbers := []string{strconv.Itoa(int(t.Weekday()))}
	if t.Weekday() == time.Sunday {
		numbers = append(numbers, "7")
	}

	occurrence := strconv.Itoa((t.Day()-1)/7 + 1)
	isLastOccurrence := t.AddDate(0, 0, 7).Month() != t.Month()
	for _, number := range numbers {
		terms = append(terms, number, number+"#"+occurrence)
		if isLastOccurrence {
			terms = append(terms, number+"L")
		}
	}

	return terms
}

// startsWithWildcard reports whether the field starts with "*", as "*/5" also does. The rules for clock changes and for
// the two day fields depend on that; see Next and matchesDay.
func (c *Cron) startsWithWildcard(field int) bool { return strings.HasPrefix(c.fields[field], "*") }

var (
	yearField       = regexp.MustCompile(`^(\*|\d{4})`)       // a field that can be a year
	minuteOnlyField = regexp.MustCompile(`^(2[4-9]|[3-5]\d)`) // a field that can be a minute, but not an hour
)

// mayBeEventBridge reports whether six fields can mean minute, hour, day, month, weekday and year, with "?"
// as one of the days. In any other expression, "?" can only mean "*".
//
// AWS EventBridge uses that format. This package would read its minutes as seconds, and fire at the wrong times, so
// splitExpression rejects it.
func mayBeEventBridge(words []string) bool {
	// The positions in an EventBridge expression.
	const (
		hourWord    = 1
		dayWord     = 2
		weekdayWord = 4
		yearWord    = 5
	)

	// If the second word is too large for an hour, it can only be this package's minute, so the expression is not
	// ambiguous.
	omitsOneDayField := (words[dayWord] == "?") != (words[weekdayWord] == "?")
	return omitsOneDayField && yearField.MatchString(words[yearWord]) && !minuteOnlyField.MatchString(words[hourWord])
}
