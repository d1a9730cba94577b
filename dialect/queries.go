package dialect

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/backend"
	"github.com/watermill-inbox/watermill-inbox/internal/sqlstep"
)

// Queries maps statement names to the SQL of one file, with the configured table names substituted.
type Queries map[string]string

// Queries returns the named statements of a file in [Dialect.SQL]. Use [Dialect.Load] to also check
// that the dialect is complete.
//
// Statements can share SQL fragments, called parts. A part follows a line "-- part: NAME", in the
// same file, in parts.sql or in planner.sql. A statement includes it with {NAME}. The form
// {NAME TEXT} also replaces {1} in the part with TEXT.
func (d Dialect) Queries(file string) (Queries, error) {
	// Each tenant can have its own schema, so a cache for all names would grow without a limit.
	hasDefaultNames := d.Names() == Names{}.withDefaults()
	if hasDefaultNames {
		queries, err := d.loadCached(&rewrittenFiles, file, d.parseAndRewrite)
		return maps.Clone(queries), err
	}

	return d.parseAndRewrite(file)
}

// parseAndRewrite returns the statements of a file, with the dialect's table names.
func (d Dialect) parseAndRewrite(file string) (Queries, error) {
	parsed, err := d.parseCached(file)
	if err != nil {
		return nil, err
	}

	queries := make(Queries, len(parsed))
	for name, body := range parsed {
		queries[name] = d.Rewrite(body)
	}

	return queries, nil
}

// parse returns the statements of a file, with references to shared SQL fragments (parts) expanded.
// The statements still use the default table names.
//
// In a stepwise dialect, such as MySQL, a statement may consist of several SQL statements, called steps. There, parse
// also validates the steps, and exempts each UPDATE and DELETE from MariaDB's sql_safe_updates.
func (d Dialect) parse(file string) (Queries, error) {
	parts := map[string]string{}
	for _, shared := range []string{"planner.sql", "parts.sql"} {
		// These two optional files are read only to collect their parts.
		if _, err := d.readFile(shared, parts); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}

	queries, err := d.readFile(file, parts)
	if err != nil {
		return nil, err
	}

	for name, body := range queries {
		if len(parts) > 0 { // in a dialect without parts, braces are ordinary SQL
			body, err = expandParts(body, parts)
			if err != nil {
				return nil, fmt.Errorf("dialect %s: %s: statement %q %w", d.Name, file, name, err)
			}
		}

		queries[name] = body

		// Report invalid steps when the file is loaded, instead of when the statement first runs.
		if backend.Of(d).Stepwise {
			if _, err := sqlstep.Split(body); err != nil {
				return nil, fmt.Errorf("dialect %s: %s: statement %q: %w", d.Name, file, name, err)
			}
			queries[name] = sqlstep.WithoutSafeUpdates(body)
		}
	}

	return queries, nil
}

// heading matches the line that names a statement or part. It ignores case and extra spaces, and
// the colon is optional.
var heading = regexp.MustCompile(`(?i)^[ \t]*--[ \t]*(name|part)(?:[ \t]*:[ \t]*|[ \t]+)(\w+)[ \t]*$`)

// normalizeHeadings normalizes line endings and the spelling of the "-- name:" and "-- part:" lines
// that start each statement or fragment. If such a line went unrecognized, its SQL would be merged
// into the previous statement.
func normalizeHeadings(text string) string {
	lines := strings.Split(strings.ReplaceAll(text, "\r\n", "\n"), "\n")
	for i, line := range lines {
		if !mayBeMisspelledHeading(line) {
			continue
		}
		if m := heading.FindStringSubmatch(line); m != nil {
			lines[i] = "-- " + strings.ToLower(m[1]) + ": " + m[2]
		}
	}

	return strings.Join(lines, "\n")
}

// mayBeMisspelledHeading reports whether line may be a heading that is not in its normal form. It spares
// most lines the regular expression, which would dominate the cost of reading a file.
func mayBeMisspelledHeading(line string) bool {
	// A heading that is already in its normal form needs no change.
	hasNormalPrefix := strings.HasPrefix(line, "-- name: ") || strings.HasPrefix(line, "-- part: ")
	if hasNormalPrefix && !strings.ContainsAny(line[len("-- name: "):], " \t") {
		return false
	}

	_, text, _ := strings.Cut(line, "--")
	text = strings.TrimLeft(text, " \t")

	// The keywords "name" and "part" have the same length, and a heading has more text after its keyword.
	if len(text) <= len("name") {
		return false
	}

	keyword := text[:len("name")]
	return strings.EqualFold(keyword, "name") || strings.EqualFold(keyword, "part")
}

// readFile returns the statements of a file without expanding their references to shared SQL fragments.
// It adds the fragments that the file defines with "-- part:" to parts.
//
// A later definition replaces a part with the same name, so a file can override a shared part.
func (d Dialect) readFile(file string, parts map[string]string) (Queries, error) {
	// Validate always fails in this case, and its error tells the user how to set up a dialect.
	if d.SQL == nil {
		return nil, d.Validate()
	}

	text, err := fs.ReadFile(d.SQL, file)
	if err != nil {
		return nil, fmt.Errorf("dialect %s: %w", d.Name, err)
	}

	// Each entry is a statement, followed by the parts that are defined before the next statement. The
	// added newline lets a heading on the first line match too.
	entries := strings.Split("\n"+normalizeHeadings(string(text)), "\n-- name: ")

	queries := Queries{}
	for i, entry := range entries {
		texts := strings.Split(entry, "\n-- part: ")

		// texts[0] is the statement, and the rest are parts. The first line of each is its name.
		for _, part := range texts[1:] {
			name, body, _ := strings.Cut(part, "\n")
			parts[strings.TrimSpace(name)] = body
		}

		if i == 0 {
			continue // text before the first statement
		}

		name, body, _ := strings.Cut(texts[0], "\n")
		name = strings.TrimSpace(name)
		if err := d.checkNotRenamed(file, name); err != nil {
			return nil, err
		}

		body = cleanSQL(body)
		if _, twice := queries[name]; twice || body == "" {
			return nil, fmt.Errorf("dialect %s: %s: statement %q is empty or defined twice", d.Name, file, name)
		}

		queries[name] = body
	}

	return queries, nil
}

// partReference matches {NAME} and {NAME TEXT}. The groups are NAME and TEXT.
var partReference = regexp.MustCompile(`\{([a-z_]+)(?: ([^{}]*))?\}`)

// expandParts replaces each {NAME} in body with the SQL fragment parts[NAME]. For {NAME TEXT}, it also replaces {1}
// in the fragment with TEXT. Fragments may refer to other fragments. An error's text continues the sentence
// "statement NAME ...", which parse begins.
func expandParts(body string, parts map[string]string) (string, error) {
	// Each round expands one level of references. The limit ends the loop if a part includes itself.
	const depth = 10
	var err error
	for range depth {
		if !strings.Contains(body, "{") {
			return body, nil
		}

		before := body
		body = partReference.ReplaceAllStringFunc(body, func(found string) string {
			m := partReference.FindStringSubmatch(found)
			part, known := parts[m[1]]
			if !known {
				err = fmt.Errorf("refers to undefined part %s", found)
				return found
			}
			return strings.ReplaceAll(cleanSQL(part), "{1}", m[2])
		})

		if err != nil {
			return body, err
		}
		if body == before { // the remaining braces are not references
			return body, nil
		}
	}

	return "", errors.New("uses a part that includes itself or is nested too deeply")
}

// cleanSQL removes whole-line comments, surrounding white space and the final semicolon.
func cleanSQL(body string) string {
	body = strings.TrimSpace(stripComments(body))
	return strings.TrimSuffix(body, ";")
}

// stripComments removes whole-line comments, so that they are not sent to the server.
func stripComments(sql string) string {
	lines := strings.Split(sql, "\n")
	kept := lines[:0]
	for _, line := range lines {
		if !strings.HasPrefix(strings.TrimSpace(line), "--") {
			kept = append(kept, line)
		}
	}
	return strings.Join(kept, "\n")
}
