package recurring

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func zone(t *testing.T, name string) *time.Location {
	location, err := time.LoadLocation(name)
	require.NoError(t, err)
	return location
}

func TestF4_Ticks(t *testing.T) {
	for _, c := range []struct{ cron, zone, after, want string }{
		{"30 2 * * *", "Europe/Berlin", "2027-03-27T12:00:00Z", "03-28T03:00:00+02 03-29T02:30:00+02"},
		{"0,30 2,3 * * *", "Europe/Berlin", "2027-03-27T12:00:00Z", "03-28T03:00:00+02 03-28T03:30:00+02 03-29T02:00:00+02"},
		{"30 2 * * *", "Europe/Berlin", "2027-10-30T12:00:00Z", "10-31T02:30:00+02 11-01T02:30:00+01"},
		{"30 * * * *", "Europe/Berlin", "2027-10-31T00:00:00Z", "10-31T02:30:00+02 10-31T02:30:00+01 10-31T03:30:00+01"},
		{"30 * * * *", "Europe/Berlin", "2027-03-28T00:00:00Z", "03-28T01:30:00+01 03-28T03:30:00+02"},
		{"@daily", "America/Santiago", "2027-09-04T12:00:00Z", "09-05T01:00:00-03 09-06T00:00:00-03"},
		{"0 12 * * *", "Europe/Berlin", "2040-12-30T12:00:00Z", "12-31T12:00:00+01 01-01T12:00:00+01"},
		{" \t0  9 * *\tFri-SUN\n", "UTC", "2027-01-02T10:00:00Z", "01-03T09:00:00+00 01-08T09:00:00+00"},
		{"0 9 ? february Monday", "UTC", "2027-01-01T00:00:00Z", "02-01T09:00:00+00 02-08T09:00:00+00"},
		{"0 0 13 * fri", "UTC", "2027-01-07T00:00:00Z", "01-08T00:00:00+00 01-13T00:00:00+00"},
		{"0 0 l * *", "UTC", "2028-02-01T00:00:00Z", "02-29T00:00:00+00 03-31T00:00:00+00"},
		{"0 0 * * mon#2,5L", "UTC", "2027-01-01T00:00:00Z", "01-11T00:00:00+00 01-29T00:00:00+00"},
		{"0 0 * * 7#1,sunL", "UTC", "2027-02-01T00:00:00Z", "02-07T00:00:00+00 02-28T00:00:00+00 03-07T00:00:00+00"},
		{"0 0 * * 0#5", "UTC", "2027-01-01T00:00:00Z", "01-31T00:00:00+00 05-30T00:00:00+00"},
		{"0 0 * * 7L", "UTC", "2027-01-01T00:00:00Z", "01-31T00:00:00+00 02-28T00:00:00+00"},
		{"*/20 * * * * *", "UTC", "2027-01-01T00:00:20.5Z", "01-01T00:00:40+00 01-01T00:01:00+00"},
		{" @Midnight ", "UTC", "2027-01-01T00:00:00Z", "01-02T00:00:00+00"},
		{"@MONTHLY", "UTC", "2027-01-01T00:00:00Z", "02-01T00:00:00+00"},
	} {
		cron, err := ParseCron(c.cron, zone(t, c.zone))
		require.NoError(t, err, c.cron)
		tick, err := time.Parse(time.RFC3339, c.after)
		require.NoError(t, err)

		for want := range strings.FieldsSeq(c.want) {
			tick = cron.Next(tick)
			assert.Equal(t, want, tick.In(cron.location).Format("01-02T15:04:05-07"), c.cron)
		}
	}
}

func TestF4_WeekdaySteps(t *testing.T) {
	saturday := time.Date(2027, 1, 2, 12, 0, 0, 0, time.UTC)

	for field, want := range map[string]string{
		"MON/2":       "Mon Wed Fri",
		"monday/2":    "Mon Wed Fri",
		"1/2":         "Mon Wed Fri",
		"01/02":       "Mon Wed Fri",
		"4/3":         "Thu",
		"SAT/1":       "Sat",
		"2,MON/2":     "Mon Tue Wed Fri",
		"FRI/2,WED/4": "Wed Fri",
		"MON/6,2#1":   "Mon Tue",
		"*/2":         "Sun Tue Thu Sat",
		"SUN/2":       "Sun Tue Thu Sat",
		"7/2":         "Sun Tue Thu Sat",
		"7/7":         "Sun",
		"MON-SUN/2":   "Sun Mon Wed Fri",
		"1-7/2":       "Sun Mon Wed Fri",
		"7-7/2":       "Sun",
	} {
		for _, expression := range []string{"0 9 * * " + field, "30 0 9 ? * " + field} {
			cron, err := ParseCron(expression, nil)
			require.NoError(t, err, expression)

			var days []string
			for _, tick := range cron.lastTicks(7, saturday, saturday.AddDate(0, 0, 7)) {
				days = append(days, tick.Format("Mon"))
			}
			assert.Equal(t, want, strings.Join(days, " "), expression)
		}
	}
}

// The stored definition has the original fields, as in earlier releases.
func TestF4_StepsAreExpandedInEveryField(t *testing.T) {
	cron, err := ParseCron("10/25 0/30 5/9 1/15,L FEB/5 MON/2,6L", nil)
	require.NoError(t, err)

	assert.Equal(t, []string{"10,35", "0,30", "5,14,23", "1,16,31,L", "2,7,12", "1,3,5,6L"}, cron.expandedFields)
	assert.Equal(t, "10/25 0/30 5/9 1/15,L 2/5 1/2,6L", (&Schedule{Cron: cron}).newDefinition().cron)
}

// Other releases read the stored definition, and compare it with their own.
func TestF4_MacrosAndNamesAreStoredAsNumbers(t *testing.T) {
	for expression, want := range map[string]string{
		"@yearly":   "0 0 0 1 1 *",
		"@annually": "0 0 0 1 1 *",
		"@monthly":  "0 0 0 1 * *",
		"@weekly":   "0 0 0 * * 0",
		"@daily":    "0 0 0 * * *",
		"@midnight": "0 0 0 * * *",
		"@hourly":   "0 0 * * * *",

		"0 0 l * fri-sun": "0 0 0 L * 5-7",
		"0 0 * * sunday,monday,tuesday,wednesday,thursday,friday,saturday": "0 0 0 * * 0,1,2,3,4,5,6",
		"0 0 * january,february,march,april,may,june *":                    "0 0 0 * 1,2,3,4,5,6 *",
		"0 0 * july,august,september,october,november,december *":          "0 0 0 * 7,8,9,10,11,12 *",
	} {
		cron, err := ParseCron(expression, nil)
		require.NoError(t, err, expression)
		assert.Equal(t, want, (&Schedule{Cron: cron}).newDefinition().cron, expression)
	}
}

func TestF4_InvalidExpressions(t *testing.T) {
	for want, expressions := range map[string][]string{
		"needs 5":              {"", "* * * *", "0 0 0 * * * *"},
		"not a known macro":    {"@reboot", "@every 5m"},
		"set Location":         {"TZ=UTC 0 0 * * *", "CRON_TZ=UTC @daily"},
		"year":                 {"0 0 * * * 2030"},
		"never fires":          {"0 0 30 2 *", "0 0 31 4,6 *"},
		"invalid second":       {"60 * * * * *"},
		"invalid minute":       {"*/0 * * * *", "*/90 * * * *", "1-2-3 * * * *", "1,,2 * * * *", "*,x * * * *", "jan * * * *", "99999999999999999999 * * * *"},
		"invalid hour":         {"0 24 * * *", "0 22-2 * * *", "0 -1 * * *"},
		"invalid day of month": {"0 0 0 * *", "0 0 0/5 * *"},
		"removing the year":    {"0 12 * * ? *", "0 12 ? * 2 *", "0 18 ? * MON-FRI *", "0 12 * * ? 2030"},
		"invalid month":        {"0 0 * 13 *", "0 0 * mon *"},
		"invalid day of week":  {"0 0 * * 8", "0 0 * * 1#6", "0 0 * * L"},
	} {
		for _, expression := range expressions {
			_, err := ParseCron(expression, nil)
			assert.ErrorContains(t, err, want, expression)
		}
	}
}

// A stored definition never contains "?", so it stays readable and equals the spelling with "*".
func TestF4_QuestionMarkIsStoredAsAWildcard(t *testing.T) {
	_, err := ParseCron("0 30 ? * * *", nil)
	require.NoError(t, err, "EventBridge has no hour 30")
	for _, expression := range []string{"0 12 * * ?", "0 12 ? * *", "0 0 12 ? * *", "0 0 12 * * ?", "0 12 * ? *", "0 0 12 * ? ?"} {
		cron, err := ParseCron(expression, nil)
		require.NoError(t, err, expression)
		assert.Equal(t, "0 0 12 * * *", (&Schedule{Cron: cron}).newDefinition().cron, expression)
	}
}

// randomField returns the text of a field and, computed independently of the parser, its values.
func randomField(r *rand.Rand, low, high int) (text string, values map[int]bool) {
	values = map[int]bool{}
	add := func(from, to, step int) {
		for v := from; v <= to; v += step {
			values[v] = true
		}
	}

	switch step := 2 + r.IntN(4); r.IntN(5) {
	case 0, 1:
		add(low, high, 1)
		return "*", values
	case 2:
		add(low, high, step)
		return fmt.Sprint("*/", step), values
	}

	terms := make([]string, 1+r.IntN(3))
	for i := range terms {
		from := low + r.IntN(1+r.IntN(high-low+1)) // clocks change in the early hours
		to := from + r.IntN(high-from+1)
		step := 1 + r.IntN(3)
		switch r.IntN(3) {
		case 0:
			terms[i] = fmt.Sprint(from)
			to = from
		case 1:
			terms[i] = fmt.Sprintf("%d-%d", from, to)
			step = 1
		default:
			terms[i] = fmt.Sprintf("%d-%d/%d", from, to, step)
		}

		add(from, to, step)
	}

	return strings.Join(terms, ","), values
}

// The reference visits every minute around a clock change, as a cron daemon does.
func TestF4_NextMatchesBruteForce(t *testing.T) {
	r := rand.New(rand.NewPCG(44, 3))
	compared := 0

	var zones []*time.Location
	for _, name := range []string{"UTC", "Europe/Berlin", "America/New_York", "America/Santiago", "America/Havana", "Australia/Lord_Howe"} {
		zones = append(zones, zone(t, name))
	}

	for range 150 {
		var text [5]string
		var values [5]map[int]bool
		for i, bounds := range [][2]int{{0, 59}, {0, 23}, {1, 31}, {1, 12}, {0, 7}} {
			text[i], values[i] = randomField(r, bounds[0], bounds[1])
		}

		star := func(i int) bool { return text[i][0] == '*' }
		matches := func(wall time.Time) bool {
			if !values[0][wall.Minute()] || !values[1][wall.Hour()] || !values[3][int(wall.Month())] {
				return false
			}
			day := values[2][wall.Day()]
			weekday := values[4][int(wall.Weekday())] || (wall.Weekday() == 0 && values[4][7])
			return (day && weekday) || (!star(2) && !star(4) && (day || weekday))
		}

		location := zones[r.IntN(len(zones))]
		wall := func(t time.Time) time.Time {
			_, offset := t.In(location).Zone()
			return t.UTC().Add(time.Duration(offset) * time.Second)
		}

		around := time.Date(2024+r.IntN(20), 1, r.IntN(365), 0, 0, 0, 0, time.UTC)
		if _, change := around.In(location).ZoneBounds(); !change.IsZero() {
			around = change.UTC()
		}

		from := around.Add(-26 * time.Hour)
		until := around.Add(26 * time.Hour)

		want := []time.Time{}
		reached := wall(from)
		for at := from.Add(time.Minute); !at.After(until); at = at.Add(time.Minute) {
			fires := false
			for now := wall(at); reached.Before(now); {
				reached = reached.Add(time.Minute)
				fires = fires || matches(reached)
			}

			if star(0) || star(1) {
				fires = matches(wall(at))
			}
			if fires {
				want = append(want, at)
			}
		}

		expression := strings.Join(text[:], " ")
		cron, err := ParseCron(expression, location)
		if err != nil {
			require.ErrorContains(t, err, "never fires", expression)
			require.Empty(t, want, expression)
			continue
		}

		require.Equal(t, want, append([]time.Time{}, cron.lastTicks(len(want)+1, from, until)...), "%q in %s around %s", expression, location, around)
		compared += len(want)
	}

	require.Greater(t, compared, 5000)
}

// Releases that run side by side must agree on the ID.
func TestF4_MessageIDIsStable(t *testing.T) {
	schedule := &Schedule{Name: "report"}
	tick := time.Date(2027, 1, 1, 1, 0, 0, 0, zone(t, "Europe/Berlin"))

	require.Equal(t, "0d6b7c97-c546-86d3-b523-e4628db3086f", schedule.Message(t.Context(), "", tick).UUID)
	require.Equal(t, "c21fd041-07ec-8467-a2d8-f9b953f252e9", schedule.Message(t.Context(), "billing", tick).UUID)
}
