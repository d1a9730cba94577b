package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/types"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/cmd/watermill-inbox/internal/cli"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/reference"
)

func TestReferenceCLI(t *testing.T) {
	root := newRootCommand(&cli.App{}, new(bool))
	root.InitDefaultCompletionCmd()

	var index, sections []string
	for _, cmd := range descendants(root) {
		name := strings.TrimPrefix(cmd.CommandPath(), root.Name()+" ")
		if cmd.IsAdditionalHelpTopicCommand() {
			name = "help " + name
		}
		if cmd.Parent().Name() == "completion" {
			cmd.Long = "" // Cobra's installation instructions
		}

		index = append(index, "- "+reference.Link(name)+": "+reference.Inline(cmd.Short))
		sections = append(append(sections, "## "+name), describeCommand(cmd)...)
	}

	var page reference.Page
	page.Add("# Command-line interface (CLI)")
	page.Add(describeCommand(root)...)
	page.Add("## Commands", strings.Join(index, "\n"))
	page.Add(sections...)
	page.Add("## JSON fields", "See "+reference.Link("help output")+" for the conventions and the state values.")
	page.Add(describeJSON(t)...)
	page.Check(t, "../../docs/reference/cli.md")
}

func descendants(cmd *cobra.Command) (all []*cobra.Command) {
	for _, child := range cmd.Commands() {
		all = append(append(all, child), descendants(child)...)
	}
	return all
}

func describeCommand(cmd *cobra.Command) []string {
	var usage string
	if cmd.Runnable() && !cmd.HasSubCommands() {
		usage = cmd.UseLine()
	}

	var flags []string
	cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) {
		// Only pflag knows which defaults the help shows.
		single := pflag.NewFlagSet("", pflag.ContinueOnError)
		single.AddFlag(flag)
		if name, help, ok := strings.Cut(strings.TrimSpace(single.FlagUsages()), "  "); ok {
			flags = append(flags, "- `"+name+"`: "+reference.Inline(help))
		}
	})

	return []string{
		reference.Code("text", usage), reference.Markdown(cmp.Or(cmd.Long, cmd.Short+"."), 3),
		strings.Join(flags, "\n"), reference.Code("sh", strings.TrimSpace(strings.ReplaceAll(cmd.Example, "\n  ", "\n"))),
	}
}

// describeJSON describes the program's structs that have JSON tags, and the library's structs in them.
func describeJSON(t *testing.T) (blocks []string) {
	objects := slices.DeleteFunc(reference.Structs(reference.Parse(t, "internal/*/*.go", "*.go")...), func(s reference.Struct) bool {
		return !slices.ContainsFunc(s.Fields, func(f *ast.Field) bool { return jsonTag(f) != "" })
	})
	var describe func(pkg string, expr ast.Expr) string
	describe = func(pkg string, expr ast.Expr) string {
		name := types.ExprString(expr)
		if scalar, ok := jsonScalars[name]; ok {
			return scalar
		}

		switch e := expr.(type) {
		case *ast.StarExpr:
			return describe(pkg, e.X)
		case *ast.ArrayType:
			return "array of " + describe(pkg, e.Elt)
		case *ast.MapType:
			return "map of " + describe(pkg, e.Value)
		case *ast.SelectorExpr:
			return describe(types.ExprString(e.X), e.Sel)
		}

		matches := func(s reference.Struct) bool { return s.Package == pkg && s.Name == name }
		if i := slices.IndexFunc(objects, matches); i >= 0 {
			return reference.Link(objectTitle(objects[i]))
		}

		for _, file := range reference.Parse(t, "internal/"+pkg+"/*.go", "../../internal/*/"+pkg+"/*.go") {
			structs := reference.Structs(file)
			if i := slices.IndexFunc(structs, matches); i >= 0 {
				objects = append(objects, structs[i])
				return describe(pkg, expr)
			}

			for spec := range reference.Specs[*ast.TypeSpec](file) {
				if spec.Name.Name == name {
					return describe(pkg, spec.Type)
				}
			}
		}

		require.FailNow(t, "Add the type to jsonScalars", "%s.%s", pkg, name)
		return ""
	}

	for i := 0; i < len(objects); i++ { // describe appends to objects
		object := objects[i]
		var fields []string
		for _, field := range object.Fields {
			name, options, _ := strings.Cut(jsonTag(field), ",")
			kind := describe(object.Package, field.Type)
			if options != "" {
				kind += ", optional"
			}

			line := fmt.Sprintf("- `%s` (%s): %s", name, kind, reference.Inline(field.Doc.Text()+field.Comment.Text()))
			if len(field.Names) == 0 {
				line = "- The fields of the " + kind
			}

			fields = append(fields, strings.TrimSuffix(line, ": "))
		}

		doc := regexp.MustCompile(`^(An? )?`+object.Name).ReplaceAllString(object.Doc, "This")
		blocks = append(blocks, "### "+objectTitle(object), reference.Markdown(doc, 4), strings.Join(fields, "\n"))
	}

	return blocks
}

var jsonScalars = map[string]string{
	"string": "string", "bool": "boolean", "int": "number", "int64": "number", "float64": "number", "time.Time": "time", "Entry": "object",
}

func jsonTag(field *ast.Field) string {
	if field.Tag == nil {
		return ""
	}
	return reflect.StructTag(strings.Trim(field.Tag.Value, "`")).Get("json")
}

// objectTitle turns failureGroupJSON into "failure group object", and summary.Item into "summary item object".
func objectTitle(s reference.Struct) string {
	name, ok := strings.CutSuffix(s.Name, "JSON")
	if !ok {
		name = s.Package + name
	}
	return strings.ToLower(regexp.MustCompile(`[A-Z]`).ReplaceAllString(name, " $0")) + " object"
}
