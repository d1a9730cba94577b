// Package drivertest checks that a wrapper of a database/sql driver hides no optional interface.
package drivertest

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Name returns the name of the interface I. The argument lets the compiler check that a wrapper implements it.
func Name[I any](I) string { return strings.TrimPrefix(fmt.Sprintf("%T", new(I)), "*driver.") }

// omitted holds the reasons why no wrapper implements an interface.
var omitted = map[string]string{
	"ColumnConverter": "deprecated; NamedValueChecker takes precedence",
	"Execer":          "deprecated; ExecerContext takes precedence",
	"Queryer":         "deprecated; QueryerContext takes precedence",
	"DriverContext":   "only sql.Open uses it, and the wrappers are opened with sql.OpenDB",
	"Result":          "results are not wrapped",
	"Value":           "values are not wrapped",
	"ValueConverter":  "only ColumnConverter returns it",
	"Valuer":          "arguments implement it, not drivers",
}

// RequireComplete fails unless each interface of database/sql/driver in the current Go release is either
// forwarded or omitted. alsoOmitted maps further names to reasons.
func RequireComplete(t *testing.T, forwarded []string, alsoOmitted map[string]string) {
	t.Helper()

	// The default importer cannot find GOROOT in a binary that was built with -trimpath.
	pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) {
		file, err := exec.CommandContext(t.Context(), "go", "list", "-export", "-f", "{{.Export}}", path).Output()
		if err != nil {
			return nil, err
		}
		return os.Open(strings.TrimSpace(string(file)))
	}).Import("database/sql/driver")
	require.NoError(t, err)

	var declared []string
	for _, name := range pkg.Scope().Names() {
		if object, ok := pkg.Scope().Lookup(name).(*types.TypeName); ok && object.Exported() && types.IsInterface(object.Type()) {
			declared = append(declared, name)
		}
	}

	listed := slices.Concat(forwarded, slices.Collect(maps.Keys(omitted)), slices.Collect(maps.Keys(alsoOmitted)))
	require.ElementsMatch(t, declared, listed, "forward each interface of database/sql/driver, or list it as omitted with a reason")
}
