package main

import (
	"crypto/rand"
	"io/fs"
	"os"
	"path"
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
		{name: "file elsewhere", source: `func TestA() { read("../docs/a.md") }; func TestB() {}`, wantTests: []string{"TestA"}},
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

// Only test files are searched for untracked inputs, so a shared helper with such an input must be listed.
func TestSharedHelpersHaveNoUnlistedInput(t *testing.T) {
	reviewed := []string{
		"internal/testutil/drivertest/drivertest.go", // reads only the standard library, which is part of the key
		"internal/testutil/reference/reference.go",   // "go" is the language of a code block
	}

	repository := os.DirFS("../../..")
	for _, pattern := range []string{"internal/testutil/*.go", "internal/testutil/*/*.go", "tests/e2e/internal/*/*.go", "tests/storetest/*.go"} {
		names, err := fs.Glob(repository, pattern)
		require.NoError(t, err)
		require.NotEmpty(t, names, pattern)

		for _, name := range names {
			// The paths in package services lead from one installed binary to another.
			if strings.HasSuffix(name, "_test.go") || path.Dir(name) == "internal/testutil/services" {
				continue
			}

			if hasUntrackedInput(t, repository, name) {
				assert.Contains(t, reviewed, name, "add the file's exported helper to repositoryReaders, and the file to this list")
			}
		}
	}
}

func hasUntrackedInput(t *testing.T, repository fs.FS, name string) bool {
	source, err := fs.ReadFile(repository, name)
	require.NoError(t, err)
	declarations, err := parseDeclarations(testFile{name: name, source: source})
	require.NoError(t, err)
	return len(untrackedNames(declarations)) > 0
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
