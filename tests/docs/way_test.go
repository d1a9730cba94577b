//go:build extended

package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The message flow lists every stage of the pipeline. Each step names a file and its functions or types.
func TestWayOfAMessageIsInTheCode(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "ARCHITECTURE.md"))
	require.NoError(t, err)
	_, way, found := strings.Cut(string(text), "\n### A success\n")
	require.True(t, found)

	way, _, _ = strings.Cut(way, "\n#")

	steps := regexp.MustCompile(`(?m)^\| (\d+) \|.*$`).FindAllStringSubmatch(way, -1)
	require.Greater(t, len(steps), 10)
	for _, step := range steps {
		assert.NotEmpty(t, places(".", step[0]), "step %s names no file and function", step[1])
	}

	stages := pipelineStages(t)
	require.Greater(t, len(stages), 10)
	for _, stage := range stages {
		assert.Contains(t, way, "`"+stage+"`")
	}
}

// pipelineStages returns the names of the stages that the pipeline's methods Outer and Inner pass to withoutNil.
func pipelineStages(t *testing.T) (names []string) {
	text, err := os.ReadFile(filepath.Join(root, "internal/delivery/pipeline/pipeline.go"))
	require.NoError(t, err)

	lists := regexp.MustCompile(`(?s)(?:return|=|,) withoutNil\((.*?)\)(?:\.\.\.\))?\n`).FindAllStringSubmatch(string(text), -1)
	name := regexp.MustCompile(`^\s*(?:s\.)?(\w+)`)
	for _, list := range lists {
		for argument := range strings.SplitSeq(list[1], ",") {
			if m := name.FindStringSubmatch(argument); m != nil {
				names = append(names, m[1])
			}
		}
	}

	return names
}

// Every name in the figure has a link to its file, which TestLinkedNamesAreDeclared checks.
func TestPathOfAStoredMessageIsInTheCode(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(root, "ARCHITECTURE.md"))
	require.NoError(t, err)
	_, section, found := strings.Cut(string(text), "\n### A stored message\n")
	require.True(t, found)

	section, _, _ = strings.Cut(section, "\n#")

	var linked []string
	for _, place := range places(".", section) {
		linked = append(linked, place.names...)
	}

	figure := strings.TrimPrefix(codeBlock.FindString(section), "```text")
	steps := regexp.MustCompile(`\w+`).FindAllString(figure, -1)
	require.Greater(t, len(steps), 5)
	assert.Subset(t, linked, steps)
}

// A Go file declares the names that follow a link to it.
func TestLinkedNamesAreDeclared(t *testing.T) {
	for page, atLeast := range map[string]int{"ARCHITECTURE.md": 30, "dialect/README.md": 1, "CONTRIBUTING.md": 0, "RELEASING.md": 0} {
		text, err := os.ReadFile(filepath.Join(root, page))
		require.NoError(t, err)
		named := places(path.Dir(page), string(text))
		require.GreaterOrEqual(t, len(named), atLeast, page)

		for _, place := range named {
			assert.Subset(t, declarations(t, place.file), place.names, "%s links to %s", page, place.file)
		}
	}
}

// place is a link to a Go file, with the identifiers that follow the link.
type place struct {
	file  string
	names []string
}

// places returns the places in the text of a page in dir. A link's text is its path from the root.
func places(dir, text string) (found []place) {
	for _, m := range regexp.MustCompile("\\[([\\w/]+\\.go)\\]\\(([\\w/.]+\\.go)\\) (`\\w+`(?:, `\\w+`)*)").FindAllStringSubmatch(text, -1) {
		m[2] = path.Join(dir, m[2])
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
