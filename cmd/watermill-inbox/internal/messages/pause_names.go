package messages

// This file warns about a consumer or topic that may be mistyped, and suggests similar names.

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

// warnIfUnknown warns if no row of the box matches the name of a pause, and prints and returns similar names. For a
// known consumer, it does so if the name also exists with a service prefix. It cannot reject the name, because a new or
// idle consumer or topic has no rows. If the lookup fails, it warns about that, and does not report the name as
// unknown.
func (b messageBox) warnIfUnknown(
	ctx context.Context,
	app *cli.App,
	db *database.DB,
	pause string,
) (unknown bool, suggestions []string) {
	// * pauses all topics, so it cannot be mistyped.
	if b.allowsPrefixes && pause == "*" {
		return false, nil
	}

	ctx, cancel := context.WithTimeout(ctx, namesTimeout)
	defer cancel()

	// b.listNames omits some names if there are very many, but it includes one that starts with wanted, if any exists.
	// The list therefore suffices to check both a name and a prefix such as "orders.*".
	wanted := strings.TrimSuffix(pause, "*")
	names, err := b.listNames(db, ctx, wanted)
	if err != nil {
		app.Notef("WARNING: could not check whether %s %q exists: %v", b.nameKind, pause, err)
		return false, nil
	}

	if slices.ContainsFunc(names, func(name string) bool { return b.pauseCovers(pause, name) }) {
		// Setting Config.Service renames the consumer billing to shop/billing, and the rows of the former name
		// remain. The name can therefore exist although a pause of it would stop nothing.
		if b.name == inboxBox.name {
			suggestions = withServicePrefix(pause, names)
		}
		if len(suggestions) > 0 {
			app.Notef("WARNING: this pause does not stop %s. If Config.Service is set, pause that name.",
				quoteAlternatives(suggestions))
		}
		return false, suggestions
	}

	app.Notef("WARNING: the database has no messages of %s %q. If the name is wrong, this pause stops nothing.",
		b.nameKind, pause)
	if !b.allowsPrefixes && wanted != pause {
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

	names, err := db.Consumers(ctx, consumer)
	if err != nil {
		return
	}

	if !slices.Contains(names, consumer) {
		app.Notef("WARNING: the database has no messages of consumer %q.", consumer)
		suggestNames(app, consumer, names)
	}
}

// suggestNames prints and returns the names that are similar to wanted.
func suggestNames(app *cli.App, wanted string, names []string) []string {
	similar := similarNames(wanted, names)
	if len(similar) > 0 {
		app.Notef("Did you mean %s?", quoteAlternatives(similar))
	}
	return similar
}

// quoteAlternatives returns a text such as `"a" or "b"`.
func quoteAlternatives(names []string) string {
	return strings.Join(mapSlice(names, strconv.Quote), " or ")
}

// withServicePrefix returns the names that consist of a service prefix and consumer, such as shop/billing for
// billing. It starts from similarNames, which removes duplicates and limits the result to maxSuggestions.
func withServicePrefix(consumer string, names []string) []string {
	similar := similarNames(consumer, names)
	return slices.DeleteFunc(similar, func(name string) bool { return !strings.HasSuffix(name, "/"+consumer) })
}

// similarNames returns up to maxSuggestions distinct names that start with wanted or differ from it by up to two
// characters, closest first. It ignores letter case, surrounding spaces and service prefixes.
func similarNames(wanted string, names []string) []string {
	const maxDistance = 2

	short := func(name string) string {
		withoutPrefix := name[strings.LastIndex(name, "/")+1:]
		return strings.ToLower(strings.TrimSpace(withoutPrefix))
	}
	distance := func(name string) int { return editDistance([]rune(short(name)), []rune(short(wanted))) }

	distinct := slices.Compact(slices.Sorted(slices.Values(names)))
	similar := slices.DeleteFunc(distinct, func(name string) bool {
		return distance(name) > maxDistance && !strings.HasPrefix(short(name), short(wanted))
	})
	slices.SortStableFunc(similar, func(a, b string) int { return distance(a) - distance(b) })

	return similar[:min(len(similar), maxSuggestions)]
}

// editDistance returns the Levenshtein distance between a and b.
func editDistance(a, b []rune) int {
	// row[j] is the distance between the part of a that was read so far and b[:j].
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := range a {
		// diagonal is the value that row[j] had before the character a[i] was read.
		diagonal := row[0]
		row[0] = i + 1
		for j := range b {
			substitution := diagonal
			if a[i] != b[j] {
				substitution++
			}
			insertion := row[j] + 1
			deletion := row[j+1] + 1

			diagonal = row[j+1]
			row[j+1] = min(substitution, insertion, deletion)
		}
	}

	return row[len(b)]
}
