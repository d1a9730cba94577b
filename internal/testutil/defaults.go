package testutil

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Defaults maps the full name of each setting, such as router.Config.Retry.Tries, to its default
// value, formatted as in the manual. Tests use it to check the manual against the code.
//
// The manual states a default either in a table whose second column is "Default", or in parentheses
// after the name, as in `Retry.Tries` (3).
type Defaults map[string]string

// Add records config and, recursively, its exported fields. The defaults must already be applied to
// config. name is the prefix of the recorded names, such as "router.Config".
func (v Defaults) Add(name string, config any) {
	v.add(name, reflect.ValueOf(config))
}

func (v Defaults) add(name string, field reflect.Value) {
	v[name] = FormatDefault(field.Interface())
	if field.Kind() != reflect.Struct {
		return
	}

	for i := range field.NumField() {
		if field.Type().Field(i).IsExported() {
			v.add(name+"."+field.Type().Field(i).Name, field.Field(i))
		}
	}
}

// FormatDefault formats a value as the manual does.
func FormatDefault(value any) string {
	field := reflect.ValueOf(value)
	switch d, timed := value.(time.Duration); {
	case !field.IsValid():
		return "none"
	case timed:
		return duration(d)
	}

	if named, ok := value.(fmt.Stringer); ok && field.Kind() != reflect.Interface && field.Kind() != reflect.Pointer {
		return named.String()
	}

	switch {
	case field.Kind() == reflect.Int:
		return grouped(field.Int())
	case field.Kind() == reflect.Bool:
		return strconv.FormatBool(field.Bool())
	case field.IsZero():
		return "none"
	case field.Kind() == reflect.Slice:
		parts := make([]string, field.Len())
		for i := range parts {
			parts[i] = FormatDefault(field.Index(i).Interface())
		}
		return strings.Join(parts, ", ")
	}

	return fmt.Sprint(value)
}

func duration(d time.Duration) string {
	const day = 24 * time.Hour
	for _, unit := range []struct {
		name  string
		d     time.Duration
		least time.Duration
	}{{"days", day, 2 * day}, {"h", time.Hour, time.Hour}, {"min", time.Minute, time.Minute}, {"s", time.Second, time.Second}, {"ms", time.Millisecond, 1}} {
		if d >= unit.least && d%unit.d == 0 {
			return grouped(int64(d/unit.d)) + " " + unit.name
		}
	}

	if d == 0 {
		return "0"
	}

	return d.String()
}

func grouped(n int64) string {
	text := strconv.FormatInt(n, 10)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// FormatBytes formats a size as the manual does.
func FormatBytes(n int) string {
	switch {
	case n%(1<<20) == 0:
		return grouped(int64(n>>20)) + " MiB"
	case n%(1<<10) == 0:
		return grouped(int64(n>>10)) + " KiB"
	}
	return grouped(int64(n)) + " bytes"
}

// find returns the full name of the setting that ends in name, or "" if there is none. The manual
// may omit a setting's prefix. If several settings match, find returns the one with the fewest
// parts, and then the first in alphabetical order.
func (v Defaults) find(name string) (full string) {
	parts := func(name string) int { return strings.Count(name, ".") }
	for _, known := range slices.Sorted(maps.Keys(v)) {
		if (known == name || strings.HasSuffix(known, "."+name)) && (full == "" || parts(known) < parts(full)) {
			full = known
		}
	}
	return full
}

// CompareReference checks the defaults in docs/reference/settings.md, and thus in the field comments.
// A setting whose default is not a zero value must state it, as in "Defaults to 5 minutes". At least
// atLeast of the settings must be on that page.
func (v Defaults) CompareReference(t testing.TB, atLeast int) {
	page := Pages(t, "reference/settings.md")[filepath.Join("docs", "reference", "settings.md")]
	units := strings.NewReplacer("`", "", " and ", ", ", " milliseconds", " ms", " seconds", " s", " second", " s",
		" minutes", " min", " minute", " min", " hours", " h", " hour", " h")
	compared := 0
	for name, value := range v {
		_, text, found := strings.Cut(page, "\n### "+name+"\n")
		if !found || strings.HasPrefix(value, "{") { // a struct's fields have separate entries
			continue
		}

		text, _, _ = strings.Cut(text, "\n#")
		if slices.Contains([]string{"none", "false", "0", "Default"}, value) {
			assert.NotRegexp(t, `Defaults to ([1-9]|true)`, text, "the default of %s is %s", name, value)
		} else {
			assert.Regexp(t, `(?i)defaults? to `+regexp.QuoteMeta(value)+`([.,;]?\s\D|\.\s*$)`, units.Replace(text), "correct the comment of %s, and run make docs", name)
		}

		compared++
	}

	require.GreaterOrEqual(t, compared, atLeast)
}

// CompareTables checks the defaults in the manual's tables. An unknown setting fails the test.
func (v Defaults) CompareTables(t testing.TB) {
	compared := 0
	for page, text := range Pages(t, "*.md") {
		for _, table := range regexp.MustCompile(`(?m)^\| \w+ \| Default \|.*\n\|[-|]+\n((?:\|.*\n)+)`).FindAllStringSubmatch(text, -1) {
			for row := range strings.Lines(table[1]) {
				cells := strings.Split(row, " | ")
				for _, name := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[0], -1) {
					full := v.find(name[1])
					if assert.NotEmpty(t, full, "%s gives a default of %s, which no configuration here has", page, name[1]) {
						v.compare(t, page, full, cells[1])
						compared++
					}
				}
			}
		}
	}

	require.NotZero(t, compared, "no table of defaults is found in docs")
}

// CompareText checks the defaults given in parentheses on the manual pages whose file names match
// the glob pattern. It ignores unknown settings, because they may belong to other packages.
func (v Defaults) CompareText(t testing.TB, pattern string) {
	compared := 0
	for page, text := range Pages(t, pattern) {
		for _, m := range regexp.MustCompile("`([A-Za-z.]+)`\\s\\((\\d[^)]*)\\)").FindAllStringSubmatch(text, -1) {
			full := m[1]
			if strings.Contains(full, ".") { // a bare name can also belong to another package
				full = v.find(full)
			}

			if _, known := v[full]; known {
				v.compare(t, page, full, strings.Join(strings.Fields(m[2]), " "))
				compared++
			}
		}
	}

	require.NotZero(t, compared, "no default is found in docs/%s", pattern)
}

func (v Defaults) compare(t testing.TB, page, full, given string) {
	value, _, _ := strings.Cut(strings.Trim(given, "`"), ", at ") // strip a limit, such as ", at most 100"
	if _, constant, named := strings.Cut(value, "router."); named {
		value = strings.ToLower(constant)
	}
	assert.Equal(t, v[full], value, "%s gives another default of %s than the code has", page, full)
}

// Pages returns the text of each manual page that matches the glob pattern, keyed by path. The pattern
// is relative to docs, docs/behavior and docs/monitoring.
func Pages(t testing.TB, pattern string) map[string]string {
	root, err := os.Getwd()
	require.NoError(t, err)

	for docs := filepath.Join("docs", "README.md"); ; root = filepath.Dir(root) {
		if _, err := os.Stat(filepath.Join(root, docs)); err == nil {
			break
		}
		require.NotEqual(t, root, filepath.Dir(root), "no directory above this one has the manual")
	}

	found := map[string]string{}
	for _, directory := range []string{"docs", filepath.Join("docs", "behavior"), filepath.Join("docs", "monitoring")} {
		names, err := filepath.Glob(filepath.Join(root, directory, pattern))
		require.NoError(t, err)

		for _, name := range names {
			text, err := os.ReadFile(name)
			require.NoError(t, err)
			page, err := filepath.Rel(root, name)
			require.NoError(t, err)
			found[page] = string(text)
		}
	}

	return found
}
