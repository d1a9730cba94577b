package messages

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/database"
)

const (
	// namesTimeout keeps a slow database from delaying a command for the sake of a warning.
	namesTimeout   = 3 * time.Second
	maxSuggestions = 5
)

// warnIfUnknown warns if no stored message matches the name of a pause, and returns similar names.
// It cannot reject the name, because a new or idle consumer or topic has no rows.
func (b messageBox) warnIfUnknown(ctx context.Context, app *cli.App, db *database.DB, pause string) (unknown bool, suggestions []string) {
	if b.prefixes && pause == "*" {
		return false, nil
	}

	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()

	wanted := strings.TrimSuffix(pause, "*")
	names, err := b.names(db, ctx, wanted)
	if err != nil {
		app.Notef("WARNING: could not check whether %s %q exists: %v", b.noun, pause, err)
		return false, nil
	}

	if slices.ContainsFunc(names, func(name string) bool { return b.matches(pause, name) }) {
		// Rows of the former name remain after Config.Service has renamed a consumer.
		suggestions = slices.DeleteFunc(similarNames(pause, names), func(name string) bool { return b.prefixes || !strings.HasSuffix(name, "/"+pause) })
		if len(suggestions) > 0 {
			app.Notef("WARNING: this pause does not stop %s. If Config.Service is set, pause that name.", strings.Join(convert(suggestions, strconv.Quote), " or "))
		}
		return false, suggestions
	}

	app.Notef("WARNING: the database has no messages of %s %q. If the name is wrong, this pause stops nothing.", b.noun, pause)
	if !b.prefixes && wanted != pause {
		app.Notef("A * is not a wildcard in a consumer's name. Pause each consumer separately.")
	}

	return true, suggestNames(app, wanted, names)
}

// warnAboutConsumerFilter warns if --consumer names a consumer that has no rows. It ignores errors,
// because a role that can run the command may lack privileges on the other inbox tables.
func warnAboutConsumerFilter(ctx context.Context, app *cli.App, db *database.DB, consumer string) {
	if consumer == "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()

	if names, err := db.Consumers(ctx, consumer); err == nil && !slices.Contains(names, consumer) {
		app.Notef("WARNING: the database has no messages of consumer %q.", consumer)
		suggestNames(app, consumer, names)
	}
}

// suggestNames prints and returns the names that are similar to wanted.
func suggestNames(app *cli.App, wanted string, names []string) []string {
	similar := similarNames(wanted, names)
	if len(similar) > 0 {
		app.Notef("Did you mean %s?", strings.Join(convert(similar, strconv.Quote), " or "))
	}
	return similar
}

// similarNames returns the names that start with wanted or differ from it by up to two characters,
// closest first. It ignores letter case, surrounding spaces and service prefixes.
func similarNames(wanted string, names []string) []string {
	short := func(name string) string {
		return strings.ToLower(strings.TrimSpace(name[strings.LastIndex(name, "/")+1:]))
	}
	distance := func(name string) int { return editDistance([]rune(short(name)), []rune(short(wanted))) }
	similar := slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(names))), func(name string) bool {
		return distance(name) > 2 && !strings.HasPrefix(short(name), short(wanted))
	})
	slices.SortStableFunc(similar, func(a, b string) int { return distance(a) - distance(b) })

	return similar[:min(len(similar), maxSuggestions)]
}

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b []rune) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := range a {
		diagonal := row[0]
		row[0] = i + 1
		for j := range b {
			if a[i] != b[j] {
				diagonal++
			}
			diagonal, row[j+1] = row[j+1], min(diagonal, row[j]+1, row[j+1]+1)
		}
	}

	return row[len(b)]
}
