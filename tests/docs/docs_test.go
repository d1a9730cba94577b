//go:build extended

// Package docs checks the documentation's names, links and snippets against the code.
package docs

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/reference"
)

const root = "../.."

var codeBlock = regexp.MustCompile("(?s)```.*?```")

// tree returns the contents, by path, of the repository's files with the given suffix.
func tree(t *testing.T, ending string) map[string]string {
	files := map[string]string{}
	require.NoError(t, filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && path != root && strings.HasPrefix(entry.Name(), "."):
			return filepath.SkipDir
		case entry.IsDir() || !strings.HasSuffix(path, ending):
			return nil
		}

		text, err := os.ReadFile(path)
		files[path] = string(text)
		return err
	}))

	return files
}

// Renaming or deleting a test must not leave its name in the documentation.
func TestDocumentsNameTestsThatExist(t *testing.T) {
	declared := map[string]bool{}
	name := regexp.MustCompile(`(?:func |")((?:Test|Fuzz|Example|[A-D][0-9]+_)\w*)[("]`)
	for path, text := range tree(t, ".go") {
		if !strings.Contains(path, "tests/") && !strings.HasSuffix(path, "_test.go") {
			continue
		}
		for _, m := range name.FindAllStringSubmatch(text, -1) {
			declared[m[1]] = true
		}
	}

	for document, atLeast := range map[string]int{
		"tests/README.md": 1, "CONTRIBUTING.md": 1, "ARCHITECTURE.md": 0, "RELEASING.md": 0, "dialect/README.md": 0,
	} {
		text, err := os.ReadFile(filepath.Join(root, document))
		require.NoError(t, err)
		named := regexp.MustCompile("`((?:Test|Fuzz|Example|[A-D][0-9]+_)[A-Za-z0-9_]*)`").FindAllStringSubmatch(string(text), -1)
		require.GreaterOrEqual(t, len(named), atLeast, document)

		for _, m := range named {
			require.True(t, declared[m[1]], "%s names %s", document, m[1])
		}
	}
}

// Every guarantee has a test, and every number in a test's name refers to a guarantee.
func TestGuaranteesCoverEveryStatement(t *testing.T) {
	page, err := os.ReadFile(filepath.Join(root, "docs/guarantees.md"))
	require.NoError(t, err)

	var promised []string
	for _, m := range regexp.MustCompile(`(?m)^### ([A-F][0-9]+) `).FindAllStringSubmatch(string(page), -1) {
		promised = append(promised, m[1])
	}
	require.NotEmpty(t, promised)

	// The cases of the conformance suite are named in tables.
	numbers := regexp.MustCompile(`(?m)(?:^func Test|^func Fuzz|\{name: ")((?:[A-F][0-9]+_)+)`)

	tested := map[string]bool{}
	for path, text := range tree(t, ".go") {
		for _, m := range numbers.FindAllStringSubmatch(text, -1) {
			for number := range strings.SplitSeq(strings.TrimSuffix(m[1], "_"), "_") {
				require.Contains(t, promised, number, "%s has a test of a promise that docs/guarantees.md does not make", path)
				tested[number] = true
			}
		}
	}

	untested := slices.DeleteFunc(promised, func(number string) bool { return tested[number] })
	require.Empty(t, untested, "each guarantee needs a test whose name starts with its number")
}

// The README's Go snippets are excerpts of examples/quickstart, except that of a job, which the quickstart lacks.
func TestREADMEShowsTheQuickstart(t *testing.T) {
	readme, err := os.ReadFile(filepath.Join(root, "README.md"))
	require.NoError(t, err)
	program, err := os.ReadFile(filepath.Join(root, "examples/quickstart/main.go"))
	require.NoError(t, err)

	flat := func(text string) string {
		return regexp.MustCompile(`\s+`).ReplaceAllString(strings.TrimSpace(text), " ")
	}
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(string(readme), -1)
	require.GreaterOrEqual(t, len(blocks), 3)

	for _, block := range blocks {
		if !strings.Contains(block[1], "jobs.Add(") {
			require.Contains(t, flat(string(program)), flat(block[1]))
		}
	}
}

// Every relative link points to an existing file and heading.
func TestLinksLeadSomewhere(t *testing.T) {
	documents := tree(t, ".md")
	headings := map[string][]string{}
	for path, text := range documents {
		headings[path] = anchors(text)
	}

	for path, text := range documents {
		text = codeBlock.ReplaceAllString(text, "")
		for _, m := range regexp.MustCompile(`\]\(([^)#:]*)(?:#([^)]*))?\)`).FindAllStringSubmatch(text, -1) {
			target := path
			if m[1] != "" {
				target = filepath.Join(filepath.Dir(path), m[1])
			}

			if _, err := os.Stat(target); err != nil {
				t.Errorf("%s links to the missing file %s", path, m[1])
			} else if m[2] != "" && !slices.Contains(headings[target], m[2]) {
				t.Errorf("%s links to the missing heading %s#%s", path, m[1], m[2])
			}
		}
	}
}

// anchors returns the anchors that GitHub generates for a document's headings.
func anchors(text string) (names []string) {
	text = codeBlock.ReplaceAllString(text, "")
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$`).FindAllStringSubmatch(text, -1) {
		names = append(names, reference.Anchor(m[1]))
	}
	return names
}

// Users copy topic names from examples, and some brokers reject names with dots.
func TestExamplesNameTopicsThatEveryBrokerTakes(t *testing.T) {
	named := regexp.MustCompile(`(?:Handler\("[^"]*", |Publish\(|Topic: +)"([^"]*)"`)
	found := 0
	for _, ending := range []string{".md", ".go"} {
		for path, text := range tree(t, ending) {
			if ending == ".go" && !strings.Contains(path, "/examples/") && !strings.HasPrefix(filepath.Base(path), "example") {
				continue
			}

			for _, m := range named.FindAllStringSubmatch(text, -1) {
				require.Regexp(t, `^[a-z0-9_-]+$`, m[1], path)
				found++
			}
		}
	}

	require.Greater(t, found, 15)
}
