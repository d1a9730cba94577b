//go:build extended

package main

import (
	"context"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestVersionsPageListsTheEntries(t *testing.T) {
	page, err := os.ReadFile("../../README.md")
	require.NoError(t, err)

	_, section, found := strings.Cut(string(page), "### In the matrix\n")
	require.True(t, found)

	var documented, declared []string
	for _, row := range regexp.MustCompile("(?m)^\\| `(.+?)` \\| (.+?) \\|").FindAllStringSubmatch(section, -1) {
		documented = append(documented, row[1]+": "+row[2])
	}

	for _, e := range entries {
		var servers []string
		for _, r := range e.servers {
			servers = append(servers, r.String())
		}
		declared = append(declared, e.name+": "+strings.Join(servers, ", "))
	}

	assert.Equal(t, declared, documented)
}

func TestOnlySelectsEntries(t *testing.T) {
	selected, err := selectEntries(" Postgres-12|mysql-9$ ")
	require.NoError(t, err)
	assert.Equal(t, []entry{postgresSuites("12"), mysqlSuites("9")}, selected)

	_, err = selectEntries("oracle")
	assert.ErrorContains(t, err, "ONLY=oracle matches no entry; the entries are postgres-12, ")
	_, err = selectEntries("(")
	assert.ErrorContains(t, err, "ONLY is not a regular expression")
}

func TestProvidersEntryRunsOutsideTheWorkspace(t *testing.T) {
	selected, err := selectEntries("providers")
	require.NoError(t, err)

	cmd := matrix{}.command(selected[0], nil)

	assert.Equal(t, "tests/providers", cmd.Dir)
	assert.Contains(t, cmd.Env, "GOWORK=off")
}

// go test would ignore a renamed test, and the matrix runs too rarely to notice a moved package.
func TestEveryEntryFindsItsTests(t *testing.T) {
	files, err := readTestFiles(os.DirFS("../../.."))
	require.NoError(t, err)

	for _, e := range entries {
		_, _, err := e.tests(files)
		assert.NoError(t, err, e.name)
	}
}

func TestFailedEntryDoesNotStopTheMatrix(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()

	var out strings.Builder
	err := runEntries(ctx, &out, []entry{{name: "a"}, {name: "b"}, {name: "c"}}, func(_ context.Context, e entry) ([]string, error) {
		if e.name == "a" {
			return nil, errors.New("no server")
		}
		interrupt()
		return []string{"MySQL 8.4.2"}, nil
	})
	assert.EqualError(t, err, "2 of 3 entries did not pass: a, c")
	assert.Contains(t, out.String(), "a: no server\n")
	assert.Regexp(t, `\na +- +FAIL +\d+s\nb +MySQL 8\.4\.2 +ok +\d+s\nc +- +not run +-\n$`, out.String())
}

func TestOnlyTaggedEntriesRunTaggedFiles(t *testing.T) {
	file := func(constraint, test string) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte(constraint + "\n\npackage p\n\nfunc TestMain(m *testing.M) {}\nfunc " + test + "(t *testing.T) {}\n")}
	}
	files, err := readTestFiles(fstest.MapFS{
		"tests/e2e/brokers/quick_test.go": file("//go:build !matrix", "TestQuick"),
		"tests/e2e/brokers/long_test.go":  file("//go:build matrix", "TestLong"),
		"unlisted/long_test.go":           file("//go:build unix && matrix", "TestUnlisted"),
	})
	require.NoError(t, err)

	brokers := []string{"tests/e2e/brokers"}
	flags, _, err := entry{tagged: true, dirs: brokers}.tests(files)
	require.NoError(t, err)
	assert.Equal(t, []string{"-tags=stress,extended,release,matrix", "-p=1", "-skip="}, flags)

	flags, _, err = entry{dirs: brokers, files: "quick|long"}.tests(files)
	require.NoError(t, err)
	assert.Equal(t, []string{"-run=^(TestQuick)$", "-tags=stress,extended,release", "-skip="}, flags)

	flags, paths, err := entry{tagged: true}.tests(files)
	require.NoError(t, err)
	assert.Contains(t, flags, "-run=^(TestUnlisted)$")
	assert.Equal(t, []string{library + "/unlisted"}, paths)

	_, _, err = entry{tagged: true, dirs: []string{"moved"}}.tests(files)
	assert.EqualError(t, err, "moved has no tests for this entry")
}

func TestEntriesSelectTestsByName(t *testing.T) {
	files := []testFile{{dir: "p", name: "p_test.go", source: []byte(`package p

func TestFake(t *testing.T) { kafkatest.NewFake(t, 1) }

func TestBoth(t *testing.T) {
	kafkatest.NewFake(t, 1)
	kafkatest.New(t, 1)
}

func TestHelper(t *testing.T) {
	helper(t)
}

func fake(t *testing.T) { kafkatest.NewFake(t, 1) }
`)}}
	flags, _, err := entry{dirs: []string{"p"}, realKafka: true}.tests(files)
	require.NoError(t, err)
	assert.Contains(t, flags, "-run=^(TestBoth|TestHelper)$")

	flags, _, err = entry{dirs: []string{"p"}, run: []string{"TestBoth/^kafka", "TestFake"}}.tests(files)
	require.NoError(t, err)
	assert.Contains(t, flags, "-run=^TestBoth$/^kafka|^TestFake$")

	_, _, err = entry{dirs: []string{"p"}, run: []string{"TestRenamed"}}.tests(files)
	assert.EqualError(t, err, "the entry lists TestRenamed, but its packages have no such test")
}

func TestOtherRunsTheTaggedFilesThatNoEntryRunsInFull(t *testing.T) {
	other := entry{tagged: true}
	assert.True(t, other.includes(testFile{dir: "tests/e2e/faults/run", name: "kafka_matrix_test.go", tagged: true}))
	assert.False(t, other.includes(testFile{dir: "tests/e2e/faults/run", name: "kafka_nodes_matrix_test.go", tagged: true}))
}

func TestReportedVersionMustMatchTheRelease(t *testing.T) {
	assert.True(t, mysql("8.4").matches("8.4.2"))
	assert.True(t, mysql("8.0.21").matches("8.0.21"))
	assert.False(t, mysql("8.0.2").matches("8.0.21"))
	assert.False(t, postgres("12").matches("18.1"))
}

func TestMicromambaIsNeededOnlyForMissingServers(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	c := cache(t.TempDir())
	selected := []entry{postgresSuites("12")}
	require.NoError(t, os.Mkdir(c.prefix(postgres("12")), 0o755)) // an interrupted installation
	assert.ErrorContains(t, c.checkInstaller(selected), "micromamba is not on PATH, and it is needed to install PostgreSQL 12")

	require.NoError(t, os.WriteFile(c.marker(postgres("12")), nil, 0o644))
	assert.NoError(t, c.checkInstaller(selected))
}
