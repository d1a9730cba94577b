//go:build extended

package docs

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/constant"
	"go/types"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/reference"
)

const module = "github.com/watermill-inbox/watermill-inbox"

func directory(file string) string { return path.Dir(strings.TrimPrefix(file, root+"/")) }

func TestReferenceSettings(t *testing.T) {
	files := productFiles(t)
	var public []*ast.File
	paths := map[string]string{} // import paths by package name
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if file := files[name]; !strings.Contains(name, "/internal/") && file.Name.Name != "main" {
			public = append(public, file)
			paths[file.Name.Name] = path.Join(module, directory(name))
		}
	}

	packages := compiled(t, slices.Collect(maps.Values(paths))...)

	// render adds the value to each link to a numeric constant, such as [DefaultLease].
	link := regexp.MustCompile(`\[(?:([a-z]\w*)\.)?([A-Z]\w*)\]`)
	render := func(pkg, doc string) string {
		return reference.Markdown(link.ReplaceAllStringFunc(doc, func(text string) string {
			m := link.FindStringSubmatch(text)
			if importPath, ok := paths[cmp.Or(m[1], pkg)]; ok {
				imported, err := packages.Import(importPath)
				require.NoError(t, err)
				if value := number(imported.Scope().Lookup(m[2])); value != "" {
					return value + " (" + text + ")"
				}
			}

			return text
		}), 4)
	}

	sections := map[string][]string{}
	settings := settingStructs(public)
	for name, s := range settings {
		sections[name] = []string{render(s.Package, s.Doc)}
		var doc string
		for _, field := range s.Fields {
			kind := "`" + types.ExprString(field.Type) + "`"
			if inner := elementType(s.Package, field.Type); settings[inner].Name != "" {
				kind = "[" + kind + "](#" + reference.Anchor(inner) + ")"
			}

			for _, fieldName := range exportedNames(field) {
				// A field without a comment can share that of the previous field.
				if own := field.Doc.Text() + field.Comment.Text(); own != "" || !strings.Contains(doc, fieldName) {
					doc = own
				}
				assert.True(t, doc != "" || field.Names == nil, "%s.%s needs a comment", name, fieldName)
				sections[name] = append(sections[name], "### "+name+"."+fieldName, kind, render(s.Package, doc))
			}
		}
	}

	for _, file := range public {
		for _, decl := range file.Decls {
			f, ok := decl.(*ast.FuncDecl)
			if !ok || f.Recv != nil || !f.Name.IsExported() || f.Type.Results.NumFields() != 1 {
				continue
			}

			pkg := file.Name.Name
			if name := elementType(pkg, f.Type.Results.List[0].Type); strings.HasSuffix(name, "Option") {
				sections[name] = append(sections[name], "### "+pkg+"."+f.Name.Name, "`"+types.ExprString(f.Type)+"`", render(pkg, f.Doc.Text()))
			}
		}
	}

	var index, body []string
	for _, name := range slices.Sorted(maps.Keys(sections)) {
		index = append(index, "- "+reference.Link(name))
		body = append(append(body, "## "+name), sections[name]...)
	}

	var page reference.Page
	page.Add("# Settings", "Most services need only "+reference.Link("router.Config")+" and "+reference.Link("router.SubscriberConfig")+".", strings.Join(index, "\n"))
	page.Add(body...)
	page.Check(t, root+"/docs/reference/settings.md")
}

// settingStructs returns the exported structs that configure something, by qualified name. Such a struct
// has a typical name, documents a default for most fields, or is part of another such struct.
func settingStructs(files []*ast.File) map[string]reference.Struct {
	all := map[string]reference.Struct{}
	found := map[string]reference.Struct{}

	for _, s := range reference.Structs(files...) {
		s.Fields = slices.DeleteFunc(slices.Clone(s.Fields), func(f *ast.Field) bool { return len(exportedNames(f)) == 0 })
		if ast.IsExported(s.Name) && len(s.Fields) > 0 {
			all[s.Package+"."+s.Name] = s
		}
	}

	var add func(name string)
	add = func(name string) {
		if s, ok := all[name]; ok && found[name].Name == "" {
			found[name] = s
			for _, field := range s.Fields {
				add(elementType(s.Package, field.Type))
			}
		}
	}

	typical := regexp.MustCompile(`(Config|Options|Policy|Retention|Marshaler|Envelope)$`)
	defaults := regexp.MustCompile(`(?i)defaults?\sto`)
	for name, s := range all {
		documented := 0
		for _, field := range s.Fields {
			if defaults.MatchString(field.Doc.Text()) {
				documented++
			}
		}

		if typical.MatchString(name) || 2*documented > len(s.Fields) {
			add(name)
		}
	}

	return found
}

func exportedNames(field *ast.Field) (names []string) {
	for _, name := range field.Names {
		names = append(names, name.Name)
	}
	if names == nil { // embedded
		names = append(names, path.Ext(elementType("", field.Type))[1:])
	}
	return slices.DeleteFunc(names, func(name string) bool { return !ast.IsExported(name) })
}

// elementType returns the qualified name of T for T, *T, []T and a function that returns T.
func elementType(pkg string, expr ast.Expr) string {
	if f, ok := expr.(*ast.FuncType); ok && f.Results.NumFields() > 0 {
		expr = f.Results.List[0].Type
	}
	name := strings.TrimLeft(types.ExprString(expr), "[]*")
	if strings.Contains(name, ".") {
		return name
	}
	return pkg + "." + name
}

// number formats a constant that is a duration or a plain integer. It returns "" for any other object.
func number(object types.Object) string {
	c, ok := object.(*types.Const)
	if !ok || c.Val().Kind() != constant.Int {
		return ""
	}

	n, _ := constant.Int64Val(c.Val())
	if c.Type().String() == "time.Duration" {
		return testutil.FormatDefault(time.Duration(n))
	}

	if _, plain := c.Type().(*types.Basic); plain {
		return testutil.FormatDefault(int(n))
	}

	return ""
}

// warningAnchors has the section that lists each level of warnings.
var warningAnchors = map[string]string{"risk": "risks", "caution": "strict", "advisory": "advisories"}

func TestReferenceLogEvents(t *testing.T) {
	var index, events []string
	warnings := map[string][]string{} // list items by level
	var previous string
	layer := regexp.MustCompile(`^(internal/\w+|router/internal)/`) // means nothing to users
	for _, line := range declaredLogLines(t) {
		if line.directory != previous {
			previous = line.directory
			heading := "Events of " + strings.ReplaceAll(layer.ReplaceAllString(line.directory, ""), "internal/", "")
			index = append(index, "- "+reference.Link(heading))
			events = append(events, "## "+heading)
		}

		doc, effect, _ := strings.Cut(line.doc, "Effect: ")
		level := line.level
		if anchor, isWarning := warningAnchors[level]; isWarning {
			item := strings.TrimSuffix("- "+reference.Link(line.event)+": "+reference.Inline(effect), ": ")
			warnings[level] = append(warnings[level], item)
			level = "[" + level + "](#" + anchor + ")"
		}

		events = append(events, "### "+line.event, fmt.Sprintf("`%s` (%s)", line.message, level), reference.Inline(line.detail), reference.Markdown(doc, 4))
		if line.remedy != "" {
			events = append(events, "Remedy: "+reference.Inline(line.remedy))
		}
	}

	list := func(level string) string { return strings.Join(slices.Sorted(slices.Values(warnings[level])), "\n") }

	var page reference.Page
	page.Add("# Log events", strings.Join(index, "\n"))
	page.Add(reference.Sections(reference.Parse(t, root+"/internal/observe/logline/*.go", root+"/internal/queue/logs.go", root+"/*/logs*.go")...)...)
	page.Add("## Risks", "These events are [rejected](../production.md#startup-checks), unless `AcceptWarnings` lists them. An event without a note fails startup.", list("risk"))
	page.Add("## Strict", "These cautions are only logged by default. [`Config.Strict`](settings.md#routerconfigstrict) rejects them like risks.", list("caution"))
	page.Add("## Advisories", "These events never fail anything. If `AcceptWarnings` lists one, it is logged at info level.", list("advisory"))
	page.Add(events...)
	page.Check(t, root+"/docs/reference/log-events.md")
}

func TestCommentsBecomeMarkdown(t *testing.T) {
	for doc, want := range map[string]string{
		"See [Router.Run]\nand [net/http.Handler].": "See `Router.Run` and `http.Handler`.",
		"A map[string]int, <b>, * and `a*b`.":       "A map[string]int, \\<b>, \\* and `a*b`.",
		"Use --dry-run; see docs/README.md.":        "Use `--dry-run`; see [README.md](../README.md).",
		"# Title\n\nList:\n  - a\n    b\n  - c":     "## Title\n\nList:\n\n- a b\n- c",
		"Code:\n\n\ta[i] * 2":                       "Code:\n\n```text\na[i] * 2\n```",
	} {
		assert.Equal(t, want, reference.Markdown(doc, 2))
	}
}
