package main

import (
	"bytes"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

const library = "github.com/watermill-inbox/watermill-inbox"

// packages are the packages of a tier.
type packages struct {
	root   string
	paths  []string         // import paths, in starting order
	builds map[string]build // by import path
	skip   string           // pattern of the tests that run only in other tiers

	// untracked lists the tests that run even if the rest of their package is cached, by import path.
	untracked map[string][]string

	files []testFile // of the whole repository
	meter *meter     // optional
}

// testFile is a file of tests.
type testFile struct {
	dir, name string
	tagged    bool // it has the build tag matrix
	source    []byte
}

// build describes how a package is compiled, and which of its tests run.
type build struct {
	module     string // the directory of a module outside the workspace, if the package is in one
	noRace     bool
	cached     bool   // Go may reuse an earlier result
	concurrent int    // packages that run at once; default: as the flags say
	run        string // pattern of the tests; default: all
}

// list finds the tier's packages that have tests. It walks the tree because
// "go list" would download the dependencies of excluded packages.
func (p plan) list(root string) (packages, error) {
	tree := os.DirFS(root)
	var dirs []string
	var files []testFile
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		if !entry.IsDir() {
			if !strings.HasSuffix(name, "_test.go") {
				return nil
			}

			source, err := fs.ReadFile(tree, name)
			header, _, _ := bytes.Cut(source, []byte("\npackage "))
			file := testFile{dir: path.Dir(name), name: entry.Name(), tagged: matrixTag.Match(header), source: source}
			files = append(files, file)

			if !file.tagged && !slices.Contains(dirs, file.dir) {
				dirs = append(dirs, file.dir)
			}

			return err
		}

		if name != "." && ignored.MatchString(entry.Name()) {
			return fs.SkipDir
		}

		return nil
	})
	if err != nil {
		return packages{}, err
	}

	found := packages{root: root, builds: map[string]build{}, skip: p.skip, files: files}
	for _, dir := range slices.Concat(slowFirst, dirs) {
		importPath := path.Join(library, dir)
		if !slices.Contains(dirs, dir) || !p.includes(dir) || slices.Contains(found.paths, importPath) {
			continue
		}

		found.paths = append(found.paths, importPath)
		noRace := slices.Contains(p.noRace, dir)
		b := build{noRace: noRace}
		b.concurrent = p.concurrency(noRace)

		if p.tests[dir] != nil {
			b.run = matchAny(p.tests)
		}

		found.builds[importPath] = b
	}

	return found, nil
}

// enableCache lets Go reuse earlier results, except those of the tests that have untracked inputs.
func (p *packages) enableCache() error {
	p.untracked = map[string][]string{}
	for _, importPath := range p.paths {
		tests, all, err := untrackedTests(p.filesOf(importPath))
		if err != nil {
			return err
		}

		b := p.builds[importPath]
		b.cached = !all && b.run == ""
		p.builds[importPath] = b

		if b.cached && len(tests) > 0 {
			p.untracked[importPath] = tests
		}
	}

	p.addNamesakes()
	return nil
}

// addNamesakes adds the tests that share their name with an untracked test of another package. One -skip pattern
// applies to all cached packages, so those tests would otherwise never run.
func (p *packages) addNamesakes() {
	skipped := slices.Concat(slices.Collect(maps.Values(p.untracked))...)
	for _, importPath := range p.paths {
		files := p.filesOf(importPath)
		for _, name := range skipped {
			declares := func(file testFile) bool { return bytes.Contains(file.source, []byte("\nfunc "+name+"(")) }
			isNamesake := !slices.Contains(p.untracked[importPath], name) && slices.ContainsFunc(files, declares)
			if isNamesake && p.builds[importPath].cached {
				p.untracked[importPath] = append(p.untracked[importPath], name)
			}
		}
	}
}

// filesOf returns a package's test files, except those of the matrix.
func (p packages) filesOf(importPath string) (files []testFile) {
	for _, file := range p.files {
		if !file.tagged && path.Join(library, file.dir) == importPath {
			files = append(files, file)
		}
	}
	return files
}

// ignored matches the directory names that the go command ignores.
var ignored = regexp.MustCompile(`^([._].*|testdata|vendor)$`)

// matrixTag matches a build constraint that requires the tag matrix, such as "matrix" or "unix && matrix".
var matrixTag = regexp.MustCompile(`(?m)^//go:build (.* )?matrix\b`)
