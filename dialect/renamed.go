package dialect

import (
	_ "embed" // for renamedPage
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"sync"
)

// This file rejects a custom dialect that has a statement under its former file or name. The library would not run that
// statement, so an override would be lost without a sign.

// renamedPage has a table of the statements that have been renamed, moved or deleted.
//
//go:embed RENAMED.md
var renamedPage string

// renamedRow matches a row of that table. The groups are the former file and the former name.
var renamedRow = regexp.MustCompile("(?m)^\\| `(\\w+\\.sql)` \\| `(\\w+)` \\|")

// formerNames returns the first two columns of that table: the former names, by their former file.
var formerNames = sync.OnceValue(func() map[string][]string {
	names := map[string][]string{}
	for _, row := range renamedRow.FindAllStringSubmatch(renamedPage, -1) {
		file := row[1]
		names[file] = append(names[file], row[2])
	}
	return names
})

// checkNotRenamed returns an error if the library no longer looks for the statement under this file and name.
func (d Dialect) checkNotRenamed(file, name string) error {
	if slices.Contains(embeddedSQL, d.SQL) {
		return nil
	}
	if !slices.Contains(formerNames()[file], name) {
		return nil
	}

	return fmt.Errorf("dialect %s: %s: statement %q has been renamed, moved or deleted; see dialect/RENAMED.md", d.Name, file, name)
}

// checkFormerFiles returns an error if one of the former files has a statement under its former name. It opens each
// file by name, because a file system that overrides some files of a built-in dialect may not list them.
func (d Dialect) checkFormerFiles() error {
	for _, file := range slices.Sorted(maps.Keys(formerNames())) {
		_, err := d.readFile(file, map[string]string{})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
