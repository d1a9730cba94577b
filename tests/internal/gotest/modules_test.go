package main

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/watermill-inbox/watermill-inbox/internal/testutil"
)

// Every module must be in the workspace, because only workspace modules are verified, linted and tested.
// A module's path must match its directory, because the Makefile and the runner derive one from the other.
func TestNoModuleIsForgotten(t *testing.T) {
	const root = "../../.."
	var modules []string
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if entry != nil && entry.IsDir() && strings.HasPrefix(entry.Name(), ".") && name != "." {
			return fs.SkipDir
		}
		if err == nil && entry.Name() == "go.mod" {
			modules = append(modules, path.Join(library, path.Dir(name)))
		}
		return err
	}))

	list := exec.Command("go", "list", "-m")
	list.Env = append(os.Environ(), "GOWORK=")
	list.Dir = root
	out, err := list.Output()
	require.NoError(t, err)
	tested := strings.Fields(string(out))

	// The matrix tests the modules that are outside the workspace.
	for _, e := range entries {
		if !e.ownModule {
			continue
		}
		for _, dir := range e.dirs {
			tested = append(tested, path.Join(library, dir))
		}
	}

	assert.Greater(t, len(modules), 1)
	assert.ElementsMatch(t, modules, tested, "go work use DIRECTORY")
}

func TestEveryPackageIsInATier(t *testing.T) {
	testutil.Extended(t) // "go list" downloads the dependencies of all tiers
	list := exec.Command("go", "list", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}", "work")
	list.Env = append(os.Environ(), "GOWORK=")
	out, err := list.Output()
	require.NoError(t, err)
	assert.ElementsMatch(t, strings.Fields(string(out)), pathsOf(t, plan{only: coreInCI.only}, extended, plan{only: releaseOnly}), ".ci/run runs no whole package twice")
	assert.Subset(t, pathsOf(t, preRelease), pathsOf(t, plan{only: releaseOnly}))
}

func TestFirstTierNeedsNeitherEntNorKafka(t *testing.T) {
	list := exec.Command("go", append([]string{"list", "-test", "-deps"}, pathsOf(t, core)...)...)
	list.Env = append(os.Environ(), "GOWORK=")
	out, err := list.Output()
	require.NoError(t, err)
	require.Contains(t, string(out), "github.com/lib/pq")
	assert.Empty(t, regexp.MustCompile(`entgo\.io|franz-go|sarama`).FindString(string(out)), "add the importing package to slowToBuild")
}

func pathsOf(t *testing.T, plans ...plan) (paths []string) {
	for _, p := range plans {
		found, err := p.list("../../..")
		require.NoError(t, err)
		paths = append(paths, found.paths...)
	}
	return paths
}

func TestPlansListExistingPackages(t *testing.T) {
	all := pathsOf(t, plan{})
	for _, dir := range slices.Concat(coreOnly, extendedOnly, slowToBuild, releaseOnly, noRace, raceBeforeRelease, slowFirst, neverRerun) {
		assert.Contains(t, all, library+"/"+dir)
	}
}

func TestFirstTierSkipsExactlyTheListedTests(t *testing.T) {
	found, err := core.list("../../..")
	require.NoError(t, err)

	pattern := regexp.MustCompile(matchAny(extendedTests))
	skipped := map[string][]string{}
	for _, file := range found.files {
		for _, match := range testFunction.FindAllSubmatch(file.source, -1) {
			if core.includes(file.dir) && pattern.Match(match[1]) {
				skipped[file.dir] = append(skipped[file.dir], string(match[1]))
			}
		}
	}

	assert.Len(t, skipped, len(extendedTests))
	for dir, names := range extendedTests {
		assert.ElementsMatch(t, names, skipped[dir], dir)
	}
}

func TestAnotherTierRunsTheTestsThatTheExtendedTierSkips(t *testing.T) {
	assert.Equal(t, matchAny(preRelease.tests), extended.skip)

	found, err := preRelease.list("../../..")
	require.NoError(t, err)

	pattern := regexp.MustCompile(matchAny(preRelease.tests))
	declared := map[string][]string{}
	for _, file := range found.files {
		for _, match := range testFunction.FindAllSubmatch(file.source, -1) {
			if pattern.Match(match[1]) {
				declared[file.dir] = append(declared[file.dir], string(match[1]))
			}
		}
	}

	assert.Len(t, declared, len(preRelease.tests), "a test of another package has the same name, and would never run")

	for dir, names := range preRelease.tests {
		assert.ElementsMatch(t, names, declared[dir])
		path := library + "/" + dir
		require.Contains(t, found.paths, path)
		assert.Subset(t, found.commands(nil, []string{path})[found.builds[path]].Args, []string{"-count=1", "-run=" + pattern.String(), path})
	}
}

func TestRaceDetectorIsDroppedOnlyForListedPackages(t *testing.T) {
	found, err := extended.list("../../..")
	require.NoError(t, err)
	commands := found.commands([]string{"-race", "-trimpath", "-gcflags=x", "-v"}, []string{library + "/tests/compat", library + "/tests/e2e/inbox"})
	assert.Equal(t, []string{"-v", library + "/tests/compat"}, commands[found.builds[library+"/tests/compat"]].Args[7:])
	assert.Equal(t, []string{"-race", "-trimpath", "-gcflags=x", "-v", library + "/tests/e2e/inbox"}, commands[found.builds[library+"/tests/e2e/inbox"]].Args[7:])
}

func TestReleaseTestsFollowTheNoRaceList(t *testing.T) {
	found, err := preRelease.list("../../..")
	require.NoError(t, err)
	commands := found.commands([]string{"-race"}, found.paths)
	assert.NotContains(t, commands[found.builds[library+"/tests/e2e/paths"]].Args, "-race")
	assert.Contains(t, commands[found.builds[library+"/tests/e2e/rabbitmq"]].Args, "-race")
}

func TestOnlyRepeatedPackagesAreOmitted(t *testing.T) {
	assert.Subset(t, pathsOf(t, coreInCI, extended), pathsOf(t, core), ".ci/run runs every package of make test")
	assert.Contains(t, pathsOf(t, core), library+"/uow")
	assert.NotContains(t, pathsOf(t, coreInCI), library+"/uow", "the extended tier runs it")
}

func TestConcurrentOutputIsNotMixed(t *testing.T) {
	var out bytes.Buffer
	writers := []io.Writer{&lines{out: &out}, &lines{out: &out}}
	for i, text := range []string{"a1\na", "b", "2\n", "1\n"} {
		_, err := io.WriteString(writers[i%2], text)
		require.NoError(t, err)
	}
	assert.Equal(t, "a1\na2\nb1\n", out.String())
}

func TestTimeIsReportedBesideTheBudget(t *testing.T) {
	assert.Equal(t, "make test took 2m5s (budget 5m0s with warm caches)", timing("make test", 125*time.Second, 5*time.Minute))
	assert.Equal(t, "make test took 5m1s (budget 5m0s with warm caches): OVER BUDGET (not a failure; a first run also downloads and compiles)",
		timing("make test", 301*time.Second, 5*time.Minute))
	assert.Equal(t, "make test-extended took 2m5s", timing("make test-extended", 125*time.Second, 0))
}

func TestEveryTierHasABudget(t *testing.T) {
	for _, command := range []string{core.name, ".ci/run", preRelease.name} {
		assert.Positive(t, budget("../../..", command), "the row of %s in CONTRIBUTING.md", command)
	}
	assert.Zero(t, budget("../../..", extended.name), "it is a step of .ci/run")
}
