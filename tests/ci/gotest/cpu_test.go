package main

import (
	"io"
	"os"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestCPUTimeIsSplitIntoBuildingAndRunning(t *testing.T) {
	m := &meter{root: "/repository", packages: map[string]usage{}, total: 100 * time.Second}
	require.NoError(t, m.read(fstest.MapFS{
		actionGraph: {Data: []byte(strings.ReplaceAll(`[
			{"Package": "LIBRARY/uow", "CmdUser": 1000000000},
			{"Package": "LIBRARY/uow_test", "CmdUser": 2000000000},
			{"Package": "LIBRARY/uow.test", "CmdUser": 3000000000, "CmdSys": 500000000},
			{"Package": "LIBRARY/inbox.test"},
			{"Package": "fmt", "CmdUser": 9000000000}
		]`, "LIBRARY", library))},
		"1": {Data: []byte("/repository/uow\n0m0.000000s 0m0.000000s\n0m1.500000s 0m0.500000s\n")},
		"2": {Data: []byte("/repository/tests/e2e/inbox\n0m0,000s 0m0,000s\n1m2,000s 0m0,500s\n")},
	}))
	var out strings.Builder
	m.print(&out)
	assert.Equal(t, `  build   run  CPU seconds, without the shared servers
    0.0  62.5  tests/e2e/inbox
    6.5   2.0  uow
   29.0   0.0  dependencies and the go command
   35.5  64.5  total
`, out.String())
}

// The go command does not document -debug-actiongraph, so this test runs it.
func TestMeterReadsTheGoCommand(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{
		"go.mod": {Data: []byte("module " + library + "\n")},
		"p/p_test.go": {Data: []byte(`package p
			import ("flag"; "testing")
			func TestShuffled(t *testing.T) {
				if flag.Lookup("test.shuffle").Value.String() == "on" { t.Fatal("fails as planned") }
			}`)},
	}))
	found, err := plan{}.list(root)
	require.NoError(t, err)
	found.meter, err = newMeter(root)
	require.NoError(t, err)
	r := newReport(io.Discard)
	require.Error(t, found.goTest([]string{"-vet=off"}, found.paths, r.read), "the exit status is passed on")
	require.Len(t, r.failures, 1)
	assert.Contains(t, r.failures[0].said, "fails as planned")
	assert.Len(t, found.meter.packages, 1, "the build and the run belong to one package")
	assert.Positive(t, found.meter.packages["p"].build)
	assert.GreaterOrEqual(t, found.meter.total, found.meter.packages["p"].build)
}
