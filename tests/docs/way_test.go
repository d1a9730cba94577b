package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Every step of the message flow names an existing file, and functions or types that it declares.
func TestWayOfAMessageIsInTheCode(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "ARCHITECTURE.md"))
	require.NoError(t, err)
	_, way, found := strings.Cut(string(text), "## Message flow\n")
	require.True(t, found)
	way, _, _ = strings.Cut(way, "\n## ")

	figure := regexp.MustCompile("(?s)```text\n.*?```").FindString(way)
	steps := regexp.MustCompile(`(?m)^\| (\d+) \|.*$`).FindAllStringSubmatch(way, -1)
	require.Greater(t, len(steps), 10)
	for _, step := range steps {
		assert.Regexp(t, `\b`+step[1]+` \w`, figure, "the figure lacks a step of the listing")
		assert.NotEmpty(t, places(step[0]), "step %s names no file and function", step[1])
	}
	notes, err := os.ReadFile(filepath.Join(root, "CONTRIBUTING.md"))
	require.NoError(t, err)
	named := places(string(text) + string(notes)) // includes the links outside the table of steps
	require.Greater(t, len(named), len(steps))
	for _, place := range named {
		declared := declarations(t, place.file)
		for _, name := range place.names {
			assert.Contains(t, declared, name, "ARCHITECTURE.md or CONTRIBUTING.md looks for it in %s", place.file)
		}
	}
}

// place is a link to a Go file, with the identifiers that follow the link.
type place struct {
	file  string
	names []string
}

func places(text string) (found []place) {
	for _, m := range regexp.MustCompile("\\[([\\w/]+\\.go)\\]\\(([\\w/]+\\.go)\\) (`\\w+`(?:, `\\w+`)*)").FindAllStringSubmatch(text, -1) {
		if m[1] != m[2] {
			m[2] = m[1] + " or " + m[2] // an invalid path, so that the mismatch fails the test
		}
		found = append(found, place{m[2], strings.Split(strings.ReplaceAll(m[3], "`", ""), ", ")})
	}
	return found
}

// declarations returns the names of a file's functions, methods and types. A missing file fails the test.
func declarations(t *testing.T, file string) (names []string) {
	parsed, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, file), nil, parser.SkipObjectResolution)
	if !assert.NoError(t, err) {
		return nil
	}
	for _, declaration := range parsed.Decls {
		switch d := declaration.(type) {
		case *ast.FuncDecl:
			names = append(names, d.Name.Name)
		case *ast.GenDecl:
			for _, spec := range d.Specs {
				if named, ok := spec.(*ast.TypeSpec); ok {
					names = append(names, named.Name.Name)
				}
			}
		}
	}
	return names
}
