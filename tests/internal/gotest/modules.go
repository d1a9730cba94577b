package main

import (
	"bytes"
	"io/fs"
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

	files     []testFile        // of the whole repository
	modules   map[string]string // the module's directory, by package directory
	toolchain string            // optional value of GOTOOLCHAIN
	meter     *meter            // optional
}

// testFile is a file of tests.
type testFile struct {
	dir, name string
	tagged    bool // it has the build tag matrix
	source    []byte
}

// build describes how a package is compiled, and which of its tests run.
type build struct {
	oldest     bool // without the workspace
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
	modules := map[string]string{} // by package directory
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

		modules[name] = modules[path.Dir(name)]
		if _, err := fs.Stat(tree, path.Join(name, "go.mod")); err == nil {
			modules[name] = name
		}

		return nil
	})

	found := packages{root: root, builds: map[string]build{}, files: files, modules: modules}
	for _, dir := range slices.Concat(slowFirst, dirs) {
		importPath := path.Join(library, dir)
		if !slices.Contains(dirs, dir) || !p.includes(dir) || slices.Contains(found.paths, importPath) {
			continue
		}

		found.paths = append(found.paths, importPath)
		noRace := slices.Contains(p.noRace, dir)
		b := build{oldest: p.oldest && modules[dir] == "." && !noRace, noRace: noRace, cached: cacheable(dir, modules[dir], files)}
		b.concurrent = p.concurrency(noRace)

		if p.tests[dir] != nil {
			b.run = matchAny(p.tests)
			b.cached = false
		}

		found.builds[importPath] = b
	}

	return found, err
}

// needsMore matches the imports of a test that uses a server or another program. Go's cache does not notice when those change.
var needsMore = regexp.MustCompile(`"(os/exec|` + regexp.QuoteMeta(library) + `/internal/testutil/services[^"]*)"`)

// cacheable reports whether Go's cache knows all inputs of a package's tests.
func cacheable(dir, module string, files []testFile) bool {
	if module != "." {
		return selfContained(dir)
	}
	return !slices.ContainsFunc(files, func(file testFile) bool { return file.dir == dir && needsMore.Match(file.source) })
}

// ignored matches the directory names that the go command ignores.
var ignored = regexp.MustCompile(`^([._].*|testdata|vendor)$`)

// matrixTag matches a build constraint that requires the tag matrix, such as "matrix" or "unix && matrix".
var matrixTag = regexp.MustCompile(`(?m)^//go:build (.* )?matrix\b`)
