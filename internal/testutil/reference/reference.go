// Package reference helps tests to generate the pages of docs/reference from the code.
//
// Each page has a test whose name starts with TestReference. make docs runs them with -update.
package reference

import (
	"flag"
	"fmt"
	"go/ast"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"iter"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var update = flag.Bool("update", false, "write the pages of docs/reference instead of comparing them")

// Page is a Markdown page under construction.
type Page struct{ blocks []string }

// Add appends blocks, such as headings and paragraphs. It ignores empty ones.
func (p *Page) Add(blocks ...string) {
	for _, block := range blocks {
		block = strings.TrimSpace(block)
		if block != "" {
			p.blocks = append(p.blocks, block)
		}
	}
}

// Check fails the test if the named file differs from the page. With -update, it writes the file.
func (p *Page) Check(t *testing.T, name string) {
	t.Helper()

	text := "<!-- Generated from the code by make docs. Do not edit. -->\n\n" + strings.Join(p.blocks, "\n\n") + "\n"
	if *update {
		require.NoError(t, os.MkdirAll(filepath.Dir(name), 0o755))
		require.NoError(t, os.WriteFile(name, []byte(text), 0o644))
	}

	committed, err := os.ReadFile(name)
	require.NoError(t, err, "run make docs")

	if string(committed) != text {
		t.Errorf("%s is out of date: run make docs", name)
	}
}

// Parse parses the files that match the glob patterns, except tests.
func Parse(t *testing.T, patterns ...string) (files []*ast.File) {
	for _, pattern := range patterns {
		names, err := filepath.Glob(pattern)
		require.NoError(t, err)

		for _, name := range names {
			if !strings.HasSuffix(name, "_test.go") {
				file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
				require.NoError(t, err)
				files = append(files, file)
			}
		}
	}

	return files
}

// Struct is the declaration of a struct type.
type Struct struct {
	Package, Name, Doc string
	Fields             []*ast.Field
}

// Structs returns the top-level struct types of files.
func Structs(files ...*ast.File) (structs []Struct) {
	for _, file := range files {
		for spec, doc := range Specs[*ast.TypeSpec](file) {
			if s, ok := spec.Type.(*ast.StructType); ok {
				structs = append(structs, Struct{file.Name.Name, spec.Name.Name, doc + spec.Doc.Text(), s.Fields.List})
			}
		}
	}
	return structs
}

// Specs yields the top-level specs of type S. Outside a group, the parser attaches a spec's comment to
// the declaration, so Specs yields that comment too.
func Specs[S ast.Spec](file *ast.File) iter.Seq2[S, string] {
	return func(yield func(S, string) bool) {
		for _, decl := range file.Decls {
			general, ok := decl.(*ast.GenDecl)
			if !ok {
				continue
			}

			var doc string
			if !general.Lparen.IsValid() {
				doc = general.Doc.Text()
			}

			for _, spec := range general.Specs {
				if s, ok := spec.(S); ok && !yield(s, doc) {
					return
				}
			}
		}
	}
}

// Sections renders each comment of files from its first heading on. The text before that heading is
// for maintainers.
func Sections(files ...*ast.File) (sections []string) {
	for _, file := range files {
		for _, group := range file.Comments {
			if _, text, ok := strings.Cut(group.Text(), "\n\n# "); ok {
				sections = append(sections, Markdown("# "+text, 2))
			}
		}
	}
	return sections
}

// Markdown renders a doc comment, with its headings at the given level.
func Markdown(doc string, level int) string {
	var page Page
	for _, block := range new(comment.Parser).Parse(doc).Content {
		switch b := block.(type) {
		case *comment.Heading:
			page.Add(strings.Repeat("#", level) + " " + Inline(source(&comment.Paragraph{Text: b.Text})))
		case *comment.Code:
			page.Add(Code("text", b.Text))

		case *comment.List:
			var items []string
			for _, item := range b.Items {
				marker := "- "
				if item.Number != "" {
					marker = item.Number + ". "
				}
				items = append(items, marker+Inline(source(item.Content...)))
			}

			page.Add(strings.Join(items, "\n"))

		default:
			page.Add(Inline(source(b)))
		}
	}

	return strings.Join(page.blocks, "\n\n")
}

func source(blocks ...comment.Block) string {
	return string(new(comment.Printer).Comment(&comment.Doc{Content: blocks}))
}

// inline matches a code span, a doc link, a page of the manual, a flag, or a character to escape.
var inline = regexp.MustCompile("`[^`]+`" + `|\B\[\*?[A-Za-z][\w./-]*\]\B|\bdocs/[\w/-]+\.md(#[\w-]+)?|\B--[a-z][a-z-]*|[*<$\\]`)

// Inline renders plain text as one line. Doc links and flags become code, and pages become links.
func Inline(text string) string {
	return inline.ReplaceAllStringFunc(strings.Join(strings.Fields(text), " "), func(match string) string {
		switch match[0] {
		case '`':
			return match
		case '[', '-':
			return "`" + path.Base(strings.Trim(match, "[]")) + "`"
		case 'd':
			return fmt.Sprintf("[%s](../%[1]s)", strings.TrimPrefix(match, "docs/"))
		}

		return `\` + match
	})
}

// Code returns a fenced code block, or "" if text is empty.
func Code(language, text string) string {
	if text == "" {
		return ""
	}
	return "```" + language + "\n" + strings.TrimRight(text, "\n") + "\n```"
}

var punctuation = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)

// Anchor returns the name that GitHub gives to a heading.
func Anchor(heading string) string {
	return strings.ReplaceAll(punctuation.ReplaceAllString(strings.ToLower(heading), ""), " ", "-")
}

// Link returns a link to a heading of the same page.
func Link(heading string) string { return "[" + heading + "](#" + Anchor(heading) + ")" }
