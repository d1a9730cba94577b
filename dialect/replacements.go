package dialect

import (
	"regexp"
	"slices"
	"strings"
)

const purgeFile = "purge.sql"

// replacement names a statement of purge.sql that the stores use instead of an older statement.
type replacement struct {
	file, older string
	name        string
	oldest      string // the statement that measures the lag of the same rows, if any
}

// replacements lists the statements that purge.sql replaces. Two rules apply:
//   - A dialect may omit an older statement if it has the replacement.
//   - A custom version of an older statement takes precedence, because a dialect that overrides some
//     files of a built-in dialect inherits purge.sql.
var replacements = []replacement{
	{"inbox.sql", "purge", "delete_inbox", "oldest_inbox"},
	{"inbox.sql", "purge_stored", "delete_stored", "oldest_stored"},
	{"inbox_cancel.sql", "expired", "lock_stored", "oldest_stored"},
	{"dead.sql", "purge_failures", "delete_failures", "oldest_failure"},
	{"dead.sql", "purge_rest", "delete_related", ""},
	{"retry.sql", "purge_waiting", "delete_retries", ""},
	{"lifecycle.sql", "list_copies", "copies", ""},
	{"outbox.sql", "purge", "delete_outbox", "oldest_outbox"},
	{"attempts.sql", "purge", "delete_attempts", ""},
	{"activity.sql", "purge", "delete_counts", ""},
}

// replaces reports whether the dialect has a replacement for a statement.
func (d Dialect) replaces(file, name string) bool {
	i := slices.IndexFunc(replacements, func(r replacement) bool { return r.file == file && r.older == name })
	if i < 0 {
		return false
	}
	queries, _ := d.parseCached(purgeFile) // a file that does not load replaces nothing
	return queries.Require(append(strings.Fields(known[purgeFile].required), replacements[i].name)...) == nil
}

// comment matches a comment that labels a statement, which does not make it a custom statement.
var comment = regexp.MustCompile(`^/\* [^*]*\*/\s*`)

// keepCustomPurges removes those statements of purge.sql that would replace a custom statement.
func (d Dialect) keepCustomPurges(queries Queries) {
	if slices.Contains(embeddedSQL, d.SQL) {
		return
	}

	for _, r := range replacements {
		own, _ := d.parseCached(r.file) // Load reports the errors of that file
		builtIn := func(other Dialect) bool {
			theirs, _ := other.parseCached(r.file)
			return theirs[r.older] == comment.ReplaceAllString(own[r.older], "")
		}

		if own[r.older] != "" && !slices.ContainsFunc([]Dialect{Postgres, SQLite, MySQL}, builtIn) {
			delete(queries, r.name)
			delete(queries, r.oldest)
		}
	}
}
