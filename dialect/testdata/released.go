// Package testdata has the SQL files of earlier releases, for the tests of custom dialects that were copied from them.
package testdata

import (
	"embed"
	"io/fs"
)

// The files are embedded, so that Go's test cache compares their contents instead of their modification times.
//
//go:embed */postgres */sqlite
var released embed.FS

// ReleasedSQL returns the statements of an earlier release for one database. Both arguments are names of directories.
func ReleasedSQL(release, database string) fs.FS {
	files, err := fs.Sub(released, release+"/"+database)
	if err != nil {
		panic(err)
	}
	return files
}
