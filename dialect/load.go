package dialect

import (
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"
)

// This file checks that a custom dialect is complete. The databases need different statements for some steps, and the
// stores choose among those by name. A dialect must therefore have every statement of one built-in dialect, normally
// the one that it was copied from.

// Load is like [Dialect.Queries], but fails unless the dialect is complete: it must have all statements of one of the
// built-in dialects. The error names the missing ones. It also fails if a statement has its former file or name.
func (d Dialect) Load(file string) (Queries, error) {
	if err := d.checkComplete(); err != nil {
		return nil, err
	}
	return d.Queries(file)
}

// Unknown returns the dialect's statements that no built-in dialect has, each as "file: name". Such names are usually
// misspelled or belong to another release.
func (d Dialect) Unknown() (unknown []string) {
	if slices.Contains(embeddedSQL, d.SQL) {
		return nil
	}

	// Load reports an unreadable file.
	statements, _ := d.statementNames()
	for _, builtIn := range builtInStatements() {
		statements = without(statements, builtIn.statements)
	}

	return statements
}

// checkComplete returns an error that names what the dialect lacks of the most similar built-in dialect.
func (d Dialect) checkComplete() error {
	if slices.Contains(embeddedSQL, d.SQL) {
		return nil
	}

	if err := d.checkFormerFiles(); err != nil {
		return err
	}

	statements, err := d.statementNames()
	if err != nil {
		return err
	}

	if len(statements) == 0 {
		return fmt.Errorf("dialect %s has no statements", d.Name)
	}

	var nearest string
	var missing []string
	for _, builtIn := range builtInStatements() {
		lacking := without(builtIn.statements, statements)
		if len(lacking) == 0 {
			return nil
		}

		if missing == nil || len(lacking) < len(missing) {
			nearest = builtIn.name
			missing = lacking
		}
	}

	const maxListed = 20
	list := strings.Join(missing[:min(len(missing), maxListed)], ", ")
	if len(missing) > maxListed {
		list += fmt.Sprintf(" and %d more", len(missing)-maxListed)
	}

	return fmt.Errorf("dialect %s is incomplete; port these statements of the built-in dialect %s: %s", d.Name, nearest, list)
}

// dialectStatements is the result of [Dialect.statementNames] for a built-in dialect.
type dialectStatements struct {
	name       string
	statements []string
}

var builtInStatements = sync.OnceValue(func() (all []dialectStatements) {
	for _, d := range []Dialect{Postgres, SQLite, MySQL} {
		statements, err := d.statementNames()
		if err != nil {
			panic(err) // unreachable: the files are embedded, and a test loads each of them
		}
		all = append(all, dialectStatements{name: d.Name, statements: statements})
	}
	return all
})

// statementNames returns the sorted statements of all files, each as "file: name".
func (d Dialect) statementNames() (names []string, err error) {
	if d.SQL == nil {
		return nil, d.Validate()
	}

	files, err := fs.Glob(d.SQL, "*.sql")
	if err != nil {
		return nil, fmt.Errorf("dialect %s: %w", d.Name, err)
	}

	for _, file := range files {
		queries, err := d.readFile(file, map[string]string{})
		if err != nil {
			return nil, err
		}

		for name := range queries {
			names = append(names, file+": "+name)
		}
	}

	slices.Sort(names)
	return names, nil
}

// without returns the names that are not in the sorted list others.
func without(names, others []string) (rest []string) {
	for _, name := range names {
		if _, found := slices.BinarySearch(others, name); !found {
			rest = append(rest, name)
		}
	}
	return rest
}
