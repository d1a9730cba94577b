package main

import (
	"bytes"
	"io/fs"
	"path"
	"regexp"
	"strings"
)

const library = "github.com/watermill-inbox/watermill-inbox"

// testFile is a file of tests.
type testFile struct {
	dir, name string
	tagged    bool // it has the build tag matrix
	source    []byte
}

// ignored matches the directory names that the go command ignores.
var ignored = regexp.MustCompile(`^([._].*|testdata|vendor)$`)

// matrixTag matches a build constraint that requires the tag matrix, such as "matrix" or "unix && matrix".
var matrixTag = regexp.MustCompile(`(?m)^//go:build (.* )?matrix\b`)

// readTestFiles returns the test files of all modules, including those outside the workspace.
func readTestFiles(repository fs.FS) (files []testFile, err error) {
	err = fs.WalkDir(repository, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && name != "." && ignored.MatchString(entry.Name()) {
			return fs.SkipDir
		}
		if !strings.HasSuffix(name, "_test.go") {
			return nil
		}

		source, err := fs.ReadFile(repository, name)
		if err != nil {
			return err
		}

		header, _, _ := bytes.Cut(source, []byte("\npackage "))
		files = append(files, testFile{dir: path.Dir(name), name: entry.Name(), tagged: matrixTag.Match(header), source: source})
		return nil
	})

	return files, err
}
