package main

import (
	"crypto/rand"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCPUTimeIsSplitIntoBuildingAndRunning(t *testing.T) {
	m := &meter{root: "/repository", packages: map[string]usage{}, total: 100 * time.Second}
	require.NoError(t, m.addBuilds([]byte(strings.ReplaceAll(`[
		{"Package": "LIBRARY/uow", "CmdUser": 1000000000},
		{"Package": "LIBRARY/uow_test", "CmdUser": 2000000000},
		{"Package": "LIBRARY/uow.test", "CmdUser": 3000000000, "CmdSys": 500000000},
		{"Package": "LIBRARY/inbox.test"},
		{"Package": "fmt", "CmdUser": 9000000000}
	]`, "LIBRARY", library))))

	m.addRuns(map[string]time.Duration{"/repository/uow": 2 * time.Second, "/repository/tests/e2e/inbox": 62500 * time.Millisecond})
	var out strings.Builder
	m.print(&out)

	assert.Equal(t, `  build   run  CPU seconds, without the shared servers
    0.0  62.5  tests/e2e/inbox
    6.5   2.0  uow
   29.0   0.0  dependencies and the go command
   35.5  64.5  total
`, out.String())
}

func TestRunTimeIncludesDescendants(t *testing.T) {
	tree := readProcesses(fstest.MapFS{
		"10/stat":   {Data: []byte("10 (a.test) S 1 0 0 0 0 0 0 0 0 0 100 20 3 4 20 0")},
		"11/stat":   {Data: []byte("11 (a (b) c) R 10 0 0 0 0 0 0 0 0 0 200 0 0 0 20 0")},
		"12/stat":   {Data: []byte("12 (postgres) R 11 0 0 0 0 0 0 0 0 0 0 400 0 0 20 0")},
		"13/stat":   {},
		"self/stat": {Data: []byte("14 (gotest) R 10 0 0 0 0 0 0 0 0 0 900 0 0 0 20 0")},
	})

	require.Len(t, tree[1], 1)
	assert.Equal(t, 7270*time.Millisecond, tree.cpu(tree[1][0]))
}

// The go command does not document -debug-actiongraph, and many flags disable its cache, so this test runs it.
func TestMeasuredResultIsCached(t *testing.T) {
	t.Setenv("GOFLAGS", strings.NewReplacer("-count=1", "", "-shuffle=on", "").Replace(os.Getenv("GOFLAGS")))
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{
		"go.mod": {Data: []byte("module " + library + "\n")},
		"p/p_test.go": {Data: []byte(`package p
			import ("testing"; "time")
			func TestUsesCPU(t *testing.T) {
				t.Log(t.TempDir(), "` + rand.Text() + `") // no earlier run has cached this test
				for start := time.Now(); time.Since(start) < time.Second; {}
			}`)},
	}))

	found, err := plan{}.list(root)
	require.NoError(t, err)
	require.NoError(t, found.enableCache())

	run := func() (string, usage) {
		t.Setenv("GOTMPDIR", t.TempDir())
		found.meter, err = newMeter(root)
		require.NoError(t, err)
		var out strings.Builder
		require.NoError(t, found.goTest([]string{"-vet=off"}, found.paths, newReport(&out).read), "%s", &out)
		return out.String(), found.meter.packages["p"]
	}

	out, first := run()
	assert.NotContains(t, out, "(cached)")
	assert.Positive(t, first.build)

	if runtime.GOOS == "linux" {
		assert.Positive(t, first.run)
	}

	out, second := run()
	assert.Contains(t, out, "(cached)")
	assert.Zero(t, second)
}
