package main

import (
	"crypto/rand"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil/services"
)

func TestUntrackedTests(t *testing.T) {
	for _, c := range []struct {
		name, source string
		wantTests    []string
		wantAll      bool
	}{
		{name: "file in the package", source: `func TestA() { read("testdata/a.sql") }`},
		{name: "file elsewhere", source: `func TestA() { read("../a.txt") }; func TestB() {}`, wantTests: []string{"TestA"}},
		{name: "joined path", source: `func TestA() { read(join("..", "go.mod")) }`, wantTests: []string{"TestA"}},
		{name: "go command", source: `func TestA() { exec.Command("go", "build") }`, wantTests: []string{"TestA"}},
		{name: "helper of another package", source: `func TestA() { testutil.Pages(t, "*.md") }`, wantTests: []string{"TestA"}},
		{
			name:      "constant, through a method",
			source:    `func TestA() { s.open() }; func (s site) open() { read(root) }; const root = "../.."`,
			wantTests: []string{"TestA"},
		},
		{name: "TestMain", source: `func TestMain() { build() }; func build() { exec.Command("go") }`, wantAll: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			file := testFile{name: "p_test.go", source: []byte("package p; " + c.source)}

			tests, all, err := untrackedTests([]testFile{file})
			require.NoError(t, err)

			assert.Equal(t, c.wantTests, tests)
			assert.Equal(t, c.wantAll, all)
		})
	}
}

// Only test files are searched for untracked inputs. If this test finds a new shared helper with such an input, add the
// helper to repositoryReaders, or state here why Go tracks it.
func TestSharedHelpersHaveNoUnlistedInput(t *testing.T) {
	reviewed := map[string][]string{
		// Pages and the type of these methods are in repositoryReaders.
		"internal/testutil": {"CompareReference", "CompareTables", "CompareText", "Pages"},
		// It reads only the standard library, which is part of the cache's key.
		"internal/testutil/drivertest": {"RequireComplete"},
	}

	// The paths in package services lead from one installed binary to another. The others are programs.
	notHelpers := regexp.MustCompile(`^(internal/testutil/services|tests/(bench|docs|internal/gotest|e2e/faults/run))$`)

	found := map[string][]string{}
	for dir, declarations := range sharedDeclarations(t, "internal/testutil", "tests") {
		exported := slices.DeleteFunc(untrackedNames(declarations), func(name string) bool { return !token.IsExported(name) })
		if len(exported) > 0 && !notHelpers.MatchString(dir) {
			found[dir] = slices.Sorted(slices.Values(exported))
		}
	}

	assert.Equal(t, reviewed, found)
}

// sharedDeclarations returns the declarations outside test files under the given directories, by package directory.
func sharedDeclarations(t *testing.T, roots ...string) map[string][]declaration {
	repository := os.DirFS("../../..")
	byDirectory := map[string][]declaration{}

	add := func(name string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
			return err
		}

		source, err := fs.ReadFile(repository, name)
		require.NoError(t, err)
		declarations, err := parseDeclarations(testFile{name: name, source: source})
		require.NoError(t, err)

		byDirectory[path.Dir(name)] = append(byDirectory[path.Dir(name)], declarations...)
		return nil
	}

	for _, root := range roots {
		require.NoError(t, fs.WalkDir(repository, root, add))
	}
	return byDirectory
}

// One untracked input in a common helper would make most tests of a slow package run every time.
func TestFewTestsOfASlowPackageAreUntracked(t *testing.T) {
	found, err := plan{}.list("../../..")
	require.NoError(t, err)
	require.NoError(t, found.enableCache())

	// These packages test programs that they build, or the manual.
	mostlyUntracked := []string{"tests/e2e/cli", "tests/e2e/install", "tests/docs"}

	for _, dir := range slowFirst {
		if !slices.Contains(mostlyUntracked, dir) {
			assert.True(t, found.builds[library+"/"+dir].cached, dir)
			assert.LessOrEqual(t, len(found.untracked[library+"/"+dir]), 10, "%s: %s", dir, found.untracked[library+"/"+dir])
		}
	}
}

// The test runs the go command, because the order of the alternatives in -skip decides which of them apply.
func TestEachTestRunsOnceBesideTheTiersSkipPattern(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{
		"go.mod": {Data: []byte("module " + library + "\n")},
		"p/p_test.go": {Data: []byte(`package p
			import "testing"
			func TestUntracked(t *testing.T) { t.Log("../docs") }
			func TestTracked(t *testing.T) { t.Run("pgx", func(t *testing.T) { t.Fail() }) }`)},
	}))

	found, err := plan{skip: core.skip}.list(root)
	require.NoError(t, err)
	require.NoError(t, found.enableCache())

	var out strings.Builder
	r := newReport(&out)
	require.NoError(t, found.goTest([]string{"-vet=off"}, found.paths, r.read), "%s", &out)

	assert.Equal(t, 2, r.passed)
}

func TestPackagesThatUseServersAreCached(t *testing.T) {
	found, err := plan{}.list("../../..")
	require.NoError(t, err)
	require.NoError(t, found.enableCache())

	for _, dir := range []string{"middleware", "router/rabbitmq", "tests/storetest", "tests/e2e/retries", "tests/e2e/kafka", "tests/e2e/patterns"} {
		assert.True(t, found.builds[library+"/"+dir].cached, dir)
	}

	assert.Equal(t, []string{"TestGuideCoversEveryDifference"}, found.untracked[library+"/tests/e2e/patterns"])
	assert.Contains(t, found.untracked[library+"/tests/e2e/mysql"], "TestA14_CommandLine", "it builds the CLI")
}

func TestUntrackedTestAndItsNamesakeRunWithoutTheCache(t *testing.T) {
	root := t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{
		"reads/p_test.go":    {Data: []byte("package p\nfunc TestDefaults() { read(\"../docs\") }\nfunc TestOther() {}")},
		"namesake/p_test.go": {Data: []byte("package p\nfunc TestDefaults() {}")},
		"plain/p_test.go":    {Data: []byte("package p\nfunc TestOther() {}")},
	}))

	found, err := plan{}.list(root)
	require.NoError(t, err)
	require.NoError(t, found.enableCache())

	commands := func(flags ...string) (described []string) {
		for _, cmd := range found.commands(flags, found.paths) {
			described = append(described, strings.ReplaceAll(strings.Join(cmd.Args, " "), library, "."))
		}
		return described
	}

	assert.ElementsMatch(t, []string{
		"go test -json -skip=^(TestDefaults)$ ./namesake ./plain ./reads",
		"go test -json -count=1 -shuffle=on -run=^(TestDefaults)$ ./namesake ./reads",
	}, commands())
	assert.Equal(t, []string{"go test -json -count=1 -shuffle=on -count=1 ./namesake ./plain ./reads"}, commands(noCache))
}

func TestUntrackedSettingsPreventCaching(t *testing.T) {
	settings := []string{"WATERMILL_INBOX_FULL", "RAPID_CHECKS", services.KafkaVariable, services.ExternalVariable}
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "RAPID_") || strings.HasPrefix(name, "WATERMILL_INBOX_") {
			t.Setenv(name, "")
		}
	}
	require.Empty(t, untrackedSetting())

	for _, name := range settings {
		t.Run(name, func(t *testing.T) {
			t.Setenv(name, "1")
			assert.Equal(t, name, untrackedSetting())
		})
	}
}

// The test runs the go command, because the cache's rules for environment variables are what it checks.
func TestServersVersionIsPartOfTheKeyButItsAddressIsNot(t *testing.T) {
	t.Setenv("GOFLAGS", strings.NewReplacer("-count=1", "", "-shuffle=on", "").Replace(os.Getenv("GOFLAGS")))
	found, err := plan{only: []string{"internal/testutil/services/servicetest"}}.list("../../..")
	require.NoError(t, err)
	require.NoError(t, found.enableCache())
	found.untracked = nil // they would repeat the one selected test

	run := func(address, versions string) *report {
		t.Setenv(services.AMQPVariable, address)
		t.Setenv(services.VersionsVariable, versions)

		var out strings.Builder
		r := newReport(&out)
		flags := []string{"-vet=off", "-run=^TestAddressIsAURL$"}
		require.NoError(t, found.goTest(flags, found.paths, r.read), "%s", &out)
		return r
	}

	version := "rabbitmq " + rand.Text() // no earlier run has cached this version

	first := run("amqp://127.0.0.1:1", version)
	assert.Equal(t, 1, first.passed)
	assert.Zero(t, first.cached)

	assert.Equal(t, 1, run("amqp://127.0.0.1:2", version).cached, "another address")
	assert.Zero(t, run("amqp://127.0.0.1:2", version+".1").cached, "another version")
	assert.Len(t, run("", version).skipped, 1, "a missing server")
}
