//go:build matrix

package brokers

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// probeTests lists the tests that run the probes of package introspect on real types, by package.
var probeTests = map[string][]string{
	".": {"TestA16_HandlerWithoutJoinerKeepsEveryWrite", "TestA27_PublisherWithAnotherTopologyFailsStartup"},
	"./brokers": {
		"TestUnsafePublishersCauseWarnings", "TestUnsafeSubscribersCauseWarnings",
		"TestDocumentedSetupsStartUnderStrict", "TestB12_KafkaRetryKeepsTheContextValues",
		"TestAWSMessageThatMayArriveIsRejectedOnlyUnderStrict", "TestParallelSubscribesToPubSubOnce", "TestFailingMessagesDoNotBlockACloudQueue",
	},
}

// Users choose their own versions, so the probes must also work with releases newer than those in go.mod.
func TestProbesReadTheNewestWatermillModules(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"go.mod", "go.sum"} {
		content, err := os.ReadFile(filepath.Join("..", name))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	run := func(command string, args ...string) string {
		cmd := exec.CommandContext(t.Context(), "go", append([]string{command, "-modfile=" + filepath.Join(dir, "go.mod")}, args...)...)
		var stderr strings.Builder
		cmd.Dir, cmd.Env, cmd.Stderr = "..", append(os.Environ(), "GOWORK=off"), &stderr
		out, err := cmd.Output()
		require.NoError(t, err, "%s\n%s%s", cmd, out, &stderr)
		return string(out)
	}
	const modules = "github.com/ThreeDotsLabs/..."
	run("get", strings.Fields(run("list", "-m", "-f={{.Path}}@upgrade", modules))...)
	t.Log(run("list", "-mod=mod", "-m", modules))
	for pkg, names := range probeTests {
		out := run("test", "-mod=mod", "-tags=matrix", "-vet=off", "-count=1", "-v", "-run=^("+strings.Join(names, "|")+")$", pkg)
		for _, name := range names {
			require.Contains(t, out, "--- PASS: "+name+" ")
		}
	}
}
