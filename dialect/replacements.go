package dialect

import (
	"regexp"
	"slices"
	"strings"
)

// The statements that delete expired rows exist in two generations. Earlier releases had them in several files,
// such as inbox.sql. The stores now prefer the replacements in purge.sql. This file lets a custom dialect have
// either generation, and keeps a customized older statement in use.

const purgeFile = "purge.sql"

// replacement pairs an older statement, named older in file, with the statement name of purge.sql that the stores use
// instead.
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
	{file: "inbox.sql", older: "purge", name: "delete_inbox", oldest: "oldest_inbox"},
	{file: "inbox.sql", older: "purge_stored", name: "delete_stored", oldest: "oldest_stored"},
	{file: "inbox_cancel.sql", older: "expired", name: "lock_stored", oldest: "oldest_stored"},
	{file: "dead.sql", older: "purge_failures", name: "delete_failures", oldest: "oldest_failure"},
	{file: "dead.sql", older: "purge_rest", name: "delete_related"},
	{file: "retry.sql", older: "purge_waiting", name: "delete_retries"},
	{file: "lifecycle.sql", older: "list_copies", name: "copies"},
	{file: "outbox.sql", older: "purge", name: "delete_outbox", oldest: "oldest_outbox"},
	{file: "attempts.sql", older: "purge", name: "delete_attempts"},
	{file: "activity.sql", older: "purge", name: "delete_counts"},
}

// hasReplacement reports whether the dialect's purge.sql replaces the statement name of file. [Dialect.Load] then
// accepts that file without the statement. The replacement counts only if purge.sql also has its required
// statements.
func (d Dialect) hasReplacement(file, name string) bool {
	i := slices.IndexFunc(replacements, func(r replacement) bool { return r.file == file && r.older == name })
	if i < 0 {
		return false
	}

	queries, _ := d.parseCached(purgeFile) // a file that does not load replaces nothing
	needed := append(strings.Fields(knownFiles[purgeFile].required), replacements[i].name)

	return queries.Require(needed...) == nil
}

// labelComment matches a leading /* label */. keepCustomPurges removes it before comparing, because a label alone does
// not make a built-in statement a custom one.
var labelComment = regexp.MustCompile(`^/\* [^*]*\*/\s*`)

// keepCustomPurges deletes from queries, the statements of purge.sql, each replacement whose older statement the
// dialect has customized. The stores then fall back to the custom statement. An older statement counts as
// customized if it differs from that of every built-in dialect.
func (d Dialect) keepCustomPurges(queries Queries) {
	// A dialect that uses the built-in SQL files has customized nothing.
	if slices.Contains(embeddedSQL, d.SQL) {
		return
	}

	for _, r := range replacements {
		own, _ := d.parseCached(r.file) // Load reports the errors of that file
		if own[r.older] == "" {
			continue
		}

		unlabeled := labelComment.ReplaceAllString(own[r.older], "")
		isBuiltIn := slices.ContainsFunc([]Dialect{Postgres, SQLite, MySQL}, func(builtIn Dialect) bool {
			theirs, _ := builtIn.parseCached(r.file)
			return theirs[r.older] == unlabeled
		})
		if !isBuiltIn {
			delete(queries, r.name)

			// r.oldest finds the oldest row that the built-in rule would purge, to show how far purging lags behind.
			// The custom statement may follow another rule, so that result could be wrong. If r.oldest is empty, this
			// deletes nothing.
			delete(queries, r.oldest)
		}
	}
}
