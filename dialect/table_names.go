package dialect

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
)

// Names configures the names of the library's tables. A name may contain up to 40 lower-case
// letters, digits and underscores, and must not start with a digit. Migrations change
// the five tables together, so services should share all of them or none: for a separate outbox,
// set another Schema, or all five names. See docs/databases.md#schemas-and-table-names.
type Names struct {
	// Schema is the schema that contains the tables. By default, table names are unqualified, and
	// the connection's search path resolves them.
	Schema string
	// Inbox is the table of inbox rows, the deduplication records. Defaults to inbox_messages.
	Inbox string
	// Stored is the table that holds whole inbox messages: those stored by Accept, those awaiting a
	// retry, and dead letters. Defaults to inbox_stored.
	Stored string
	// Failures is the table that counts failed deliveries. Defaults to inbox_failures.
	Failures string
	// Outbox is the table of outbox messages. Defaults to outbox_messages.
	Outbox string
	// Version is the single-row table that holds the schema version. Defaults to inbox_schema.
	Version string
}

// tableName describes one field of Names and the default name that the SQL files use for it.
type tableName struct {
	field, defaultName string
	value              *string
}

// tables returns the five table names, with pointers into n.
func (n *Names) tables() []tableName {
	return []tableName{
		{field: "Inbox", defaultName: "inbox_messages", value: &n.Inbox},
		{field: "Stored", defaultName: "inbox_stored", value: &n.Stored},
		{field: "Failures", defaultName: "inbox_failures", value: &n.Failures},
		{field: "Outbox", defaultName: "outbox_messages", value: &n.Outbox},
		{field: "Version", defaultName: "inbox_schema", value: &n.Version},
	}
}

// withDefaults returns a copy of n in which each empty table name is set to its default.
func (n Names) withDefaults() Names {
	for _, table := range n.tables() {
		if *table.value == "" {
			*table.value = table.defaultName
		}
	}
	return n
}

// identifier matches a valid table or schema name. Package migrate puts these names into SQL without escaping
// them, so the pattern must not allow quotes.
var identifier = regexp.MustCompile(`^[a-z_][a-z0-9_]{0,39}$`)

// validate checks that all names are valid identifiers and that the table names differ. It rejects an empty table
// name, so call withDefaults first.
func (n Names) validate() error {
	var errs []error
	check := func(field, value string) {
		if !identifier.MatchString(value) {
			errs = append(errs, fmt.Errorf("dialect: Names.%s is %q; use lower-case letters, digits and underscores, not starting with a digit, at most 40 bytes", field, truncateForError(value)))
		}
	}

	if n.Schema != "" {
		check("Schema", n.Schema)
	}

	fieldByName := map[string]string{}
	for _, table := range n.tables() {
		check(table.field, *table.value)
		if other, twice := fieldByName[*table.value]; twice {
			errs = append(errs, fmt.Errorf("dialect: Names.%s and Names.%s are both %q; they must differ", other, table.field, truncateForError(*table.value)))
		}
		fieldByName[*table.value] = table.field
	}

	return errors.Join(errs...)
}

// isWordByte reports whether c is an ASCII letter, a digit or an underscore.
func isWordByte(c byte) bool {
	return c == '_' || ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || ('0' <= c && c <= '9')
}

// isTableNameSuffix reports whether s is empty, or is an underscore followed by lower-case letters and
// underscores. Index, constraint and auxiliary table names add such a suffix to a table name.
func isTableNameSuffix(s string) bool {
	if s == "" {
		return true
	}
	return len(s) > 1 && s[0] == '_' && strings.Trim(s, "abcdefghijklmnopqrstuvwxyz_") == ""
}

// auxiliarySuffixes lists the suffixes that form the name of an auxiliary table or function when appended to a table
// name. Such names are qualified with the schema, unlike index and constraint names. Some exist only in migrations.
var auxiliarySuffixes = []string{
	"_ids", "_numbers", "_pauses", "_activity", "_attempts", "_marks", "_schedules", "_recurring", "_routers", "_unclassified",
	"_reports", "_errors", "_expiries", "_overruns", "_pause_ends", "_throttles", "_rates", "_valid", "_consumers",
}

// Rewrite replaces the default table names in sql with the configured names, in double quotes.
// Table names are qualified with Schema if it is set. Index and constraint names, which consist of
// a table name and a suffix, are renamed but not qualified.
//
// Because the SQL files use the default names instead of placeholders, they are valid without
// rewriting.
func (n Names) Rewrite(sql string) string { return n.rewrite(sql, quote) }

// Rewrite is like [Names.Rewrite], but uses the dialect's names and its database's identifier
// quotes.
func (d Dialect) Rewrite(sql string) string {
	// Only the MySQL dialect and copies of it are stepwise, so the flag identifies MySQL, which quotes identifiers
	// with backticks.
	if backend.Of(d).Stepwise {
		return d.names.rewrite(sql, func(name string) string { return "`" + name + "`" })
	}
	return d.names.Rewrite(sql)
}

// rewrite replaces the default table names in sql with the configured names, quoted with quote. It
// visits only the words that contain "box_", as all default names do. A regular expression would
// dominate the cost of creating a store.
func (n Names) rewrite(sql string, quote func(string) string) string {
	n = n.withDefaults()
	tables := n.tables()

	var out strings.Builder
	copied := 0 // out has the rewritten form of sql[:copied]
	end := 0    // the end of the last word that was visited
	for {
		at := strings.Index(sql[end:], "box_")
		if at < 0 {
			break
		}

		// Widen the match to the whole word.
		start := end + at
		end = start
		for start > 0 && isWordByte(sql[start-1]) {
			start--
		}
		for end < len(sql) && isWordByte(sql[end]) {
			end++
		}

		// Replace the word if it is a default table name, with or without a suffix. Any other word is copied
		// unchanged, together with the text before the next replacement.
		for _, table := range tables {
			suffix, found := strings.CutPrefix(sql[start:end], table.defaultName)
			if !found || !isTableNameSuffix(suffix) {
				continue
			}

			out.WriteString(sql[copied:start])

			isTable := suffix == "" || slices.Contains(auxiliarySuffixes, suffix) // and not an index or a constraint
			if n.Schema != "" && isTable {
				out.WriteString(quote(n.Schema) + ".")
			}

			out.WriteString(quote(*table.value + suffix))
			copied = end
		}
	}

	return out.String() + sql[copied:]
}

// quote returns name as a double-quoted SQL identifier.
func quote(name string) string { return `"` + strings.ReplaceAll(name, `"`, `""`) + `"` }

// truncateForError truncates user-supplied text for use in an error message.
func truncateForError(s string) string {
	const maxBytes = 64
	if len(s) > maxBytes {
		return strings.ToValidUTF8(s[:maxBytes], "") + "…"
	}
	return s
}
