package pgxuow_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services/servicetest"
)

// pgxpool.New2 and stdlib.OpenDB2 need a newer pgx than the library requires, so their tests run with a copy of go.mod.
func TestConstructorsOfPgx514(t *testing.T) {
	testutil.Extended(t)
	t.Parallel()

	servicetest.PostgresDSN(t) // skips the test if there is no server
	dir := t.TempDir()
	for _, name := range []string{"go.mod", "go.sum"} {
		content, err := os.ReadFile(filepath.Join("..", "..", name))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}

	run := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Env = append(os.Environ(), "GOWORK=off")
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s\n%s", cmd, out)
		return string(out)
	}

	modfile := "-modfile=" + filepath.Join(dir, "go.mod")
	run("mod", "edit", modfile, "-require=github.com/jackc/pgx/v5@v5.14.1")
	out := run("test", modfile, "-mod=mod", "-vet=off", "-count=1", "-v", "./testdata/pgx514")
	require.Contains(t, out, "--- PASS: TestCommit ")
	require.NotContains(t, out, "--- SKIP")
}
