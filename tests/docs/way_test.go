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

// The way of a message can be followed in the code: every step of the listing names a file that is there, and the functions or
// types in it.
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
	named := places(string(text) + string(notes)) // those of the failures as well
	require.Greater(t, len(named), len(steps))
	for _, place := range named {
		declared := declarations(t, place.file)
		for _, name := range place.names {
			assert.Contains(t, declared, name, "ARCHITECTURE.md or CONTRIBUTING.md looks for it in %s", place.file)
		}
	}
}

// place is a link to a Go file, with the names behind it.
type place struct {
	file  string
	names []string
}

func places(text string) (found []place) {
	for _, m := range regexp.MustCompile("\\[([\\w/]+\\.go)\\]\\(([\\w/]+\\.go)\\) (`\\w+`(?:, `\\w+`)*)").FindAllStringSubmatch(text, -1) {
		if m[1] != m[2] {
			m[2] = m[1] + " or " + m[2] // no such file
		}
		found = append(found, place{m[2], strings.Split(strings.ReplaceAll(m[3], "`", ""), ", ")})
	}
	return found
}

// declarations are the functions, methods and types of a file; none if it is not there.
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
