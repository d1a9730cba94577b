package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

// This file finds the inputs of tests that Go's cache does not track reliably:
//
//   - Go does not know the sources of a program that a test builds.
//   - It ignores the files outside a test's module.
//   - It compares the modification times of the files inside the module. Those differ in every new clone, so one test
//     that reads the manual would rerun its whole package.
//
// The tests with such inputs run in every run, apart from the other tests of their package.

// repositoryReaders lists the names of other packages through which a test can reach files outside its directory.
var repositoryReaders = []string{"os.Getwd", "testutil.Defaults", "testutil.Pages", "repository.New"}

// untrackedTests returns the tests of a package that run the go command or leave the package's directory, directly or
// through the package's helpers. all is true if such code can run outside a test, as in TestMain.
func untrackedTests(files []testFile) (tests []string, all bool, err error) {
	var declarations []declaration
	for _, file := range files {
		declared, err := parseDeclarations(file)
		if err != nil {
			return nil, false, err
		}
		declarations = append(declarations, declared...)
	}

	for _, name := range untrackedNames(declarations) {
		runsOutsideTests := name == "TestMain" || name == "init" || name == "_"
		switch {
		case runsOutsideTests:
			return nil, true, nil
		case strings.HasPrefix(name, "Test"), strings.HasPrefix(name, "Example"), strings.HasPrefix(name, "Fuzz"):
			tests = append(tests, name)
		}
	}

	return tests, false, nil
}

// declaration is a function, method, variable or constant of a package's tests.
type declaration struct {
	name              string
	uses              map[string]bool // the identifiers in it
	hasUntrackedInput bool
}

func parseDeclarations(file testFile) (declarations []declaration, err error) {
	parsed, err := parser.ParseFile(token.NewFileSet(), path.Join(file.dir, file.name), file.source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}

	ast.Inspect(parsed, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.FuncDecl:
			declarations = append(declarations, describe(node.Name.Name, node))
			return false
		case *ast.ValueSpec:
			for _, name := range node.Names {
				declarations = append(declarations, describe(name.Name, node))
			}
			return false
		}
		return true
	})

	return declarations, nil
}

func describe(name string, source ast.Node) declaration {
	d := declaration{name: name, uses: map[string]bool{}}
	for node := range ast.Preorder(source) {
		if identifier, ok := node.(*ast.Ident); ok {
			d.uses[identifier.Name] = true
		}
		if isUntrackedInput(node) {
			d.hasUntrackedInput = true
		}
	}
	return d
}

// isUntrackedInput reports whether node is the string "go", a path that starts with "..", or one of repositoryReaders.
func isUntrackedInput(node ast.Node) bool {
	switch node := node.(type) {
	case *ast.BasicLit:
		text, _ := strconv.Unquote(node.Value) // empty for a number
		return text == "go" || text == ".." || strings.HasPrefix(text, "../")
	case *ast.SelectorExpr:
		pkg, ok := node.X.(*ast.Ident)
		return ok && slices.Contains(repositoryReaders, pkg.Name+"."+node.Sel.Name)
	}
	return false
}

// untrackedNames returns the declarations that have an untracked input, or use one that has. It compares only names,
// so a local variable that shares a helper's name reruns a test needlessly, but no use is missed.
func untrackedNames(declarations []declaration) (names []string) {
	for _, d := range declarations {
		if d.hasUntrackedInput && !slices.Contains(names, d.name) {
			names = append(names, d.name)
		}
	}

	// The list grows while it is read, until it includes the indirect users.
	for i := 0; i < len(names); i++ {
		for _, d := range declarations {
			if d.uses[names[i]] && !slices.Contains(names, d.name) {
				names = append(names, d.name)
			}
		}
	}

	return names
}

// untrackedSetting returns the name of an environment variable that prevents caching in this run, or "".
// Tests read the size of a run and the models' settings before Go starts to record their inputs.
func untrackedSetting() string {
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		changesTests := name == "WATERMILL_INBOX_FULL" || strings.HasPrefix(name, "RAPID_")
		namesExternalServer := name == services.ExternalVariable || name == services.KafkaVariable
		if value != "" && (changesTests || namesExternalServer) {
			return name
		}
	}
	return ""
}
